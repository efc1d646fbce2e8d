"""Gives each process its own Transport."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager

from .._config import Config
from .._threads import deadline
from .credentials import CredentialCache
from .transport import Transport


class ProcessLocal:
    """Opens a Transport on first use, and closes it after the last.

    A forked child inherits sockets that the parent still uses, adapters that reach the parent's
    memory, and locks whose holders no longer exist. So it forgets all of them without closing any.
    """

    def __init__(self) -> None:
        self._closed = False
        self._credentials = CredentialCache()
        self.forget()
        _instances.add(self)

    def forget(self) -> None:
        self.transport: Transport | None = None
        self._lock = threading.Lock()
        self._users = 0
        self._opening = deadline.SharedStep[None]()

    @contextmanager
    def use(self, config: Config) -> Iterator[Transport]:
        if self.transport is None and (limit := deadline.current.get()).is_set:
            self._opening.run(lambda: self._open(config), limit)
        with self._lock:
            if self._closed:
                raise ValueError("the client is closed; create a new one")
            transport = self.transport = self.transport or Transport(config, self._credentials)
            self._users += 1
        try:
            yield transport
        finally:
            with self._lock:
                if transport is self.transport:  # otherwise the process forked during the block
                    self._users -= 1
                    self._release_if_unused()

    def _open(self, config: Config) -> None:
        with self.use(config):
            pass

    def close(self) -> None:
        with self._lock:
            self._closed = True
            self._release_if_unused()

    def _release_if_unused(self) -> None:
        if self._closed and self._users == 0 and self.transport is not None:
            self.transport.close()


def _forget_all() -> None:
    for instance in _instances:
        instance.forget()


_instances: weakref.WeakSet[ProcessLocal] = weakref.WeakSet()
os.register_at_fork(after_in_child=_forget_all)
