"""Gives each process its own Transport."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial

from .. import _deadline
from .._config import Config
from .._threads import handover, log_handlers
from .credentials import CredentialCache
from .transport import Transport


class _Lane:
    def __init__(self) -> None:
        self.opening = _deadline.SharedStep[None]()
        self.building = threading.Lock()
        self.transport: Transport | None = None
        self.lock = threading.Lock()  # guards the field below
        self.users = 0


class ProcessLocal:
    """Opens a Transport for each lane on first use, and closes it after the last.

    A forked child inherits sockets that the parent still uses, adapters that reach the parent's
    memory, and locks whose holders no longer exist. So it forgets all of them without closing any.
    """

    def __init__(self) -> None:
        self._closed = False
        self._credentials = CredentialCache()
        self.forget()
        _instances.add(self)

    def forget(self) -> None:
        self._lanes: dict[int, _Lane] = {}

    def transports(self) -> list[Transport]:
        return [lane.transport for lane in self._lanes.copy().values() if lane.transport]

    @contextmanager
    def use(self, config: Config) -> Iterator[Transport]:
        lanes, number = self._lanes, handover.lane()
        lane = lanes.get(number) or lanes.setdefault(number, _Lane())
        if lane.transport is None:
            lane.opening.run(partial(self._open, lane, config), _deadline.current.get())
        with lane.lock:
            self._check_open()
            assert lane.transport is not None
            lane.users += 1
        try:
            yield lane.transport
        finally:
            if lanes is self._lanes:  # otherwise the process forked during the block
                self._leave(lane, 1)

    def _open(self, lane: _Lane, config: Config) -> None:
        with nullcontext() if log_handlers.is_serving() else lane.building:
            self._check_open()
            built = lane.transport or Transport(config, self._credentials)
            with lane.lock:
                lane.transport = lane.transport or built
            if built is not lane.transport:
                built.close()
        self._leave(lane, 0)  # `close` does not wait for a name server

    def _check_open(self) -> None:
        if self._closed:
            raise ValueError("the client is closed; create a new one")

    def close(self) -> None:
        self._closed = True
        for number, lane in self._lanes.copy().items():
            handover.release(partial(self._leave, lane, 0), number - 1)

    def _leave(self, lane: _Lane, users: int) -> None:
        with lane.lock:
            lane.users -= users
            if self._closed and lane.users == 0 and lane.transport is not None:
                lane.transport.close()


def _forget_all() -> None:
    for instance in _instances:
        instance.forget()


_instances: weakref.WeakSet[ProcessLocal] = weakref.WeakSet()
os.register_at_fork(after_in_child=_forget_all)
