"""Opens a client's ports, including those that become usable later."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from contextlib import suppress

from .._config import Config
from .._threads import handover
from .._threads.backoff import Backoff
from .._verbs import Rail, open_rails
from ..errors import MemlockError, RDMAUnavailableError

_REOPEN_SECONDS = 10


class Rails:
    """`opened` only grows, so other threads may read it without a lock."""

    def __init__(self, config: Config, near: Sequence[str]) -> None:
        self.opened: list[Rail] = []
        self._config = config
        self._near = near
        self._closed = False
        self._problem = ("RDMA is turned off", "off")
        self._searching = threading.Lock()
        self._backoff = Backoff()
        if config.transport == "http":
            return
        try:
            self._open(again=False)
        except RDMAUnavailableError:
            if config.require_rdma:
                raise
        except MemlockError:
            if not config.memlock_fallback:
                raise

    def require(self) -> None:
        """Raise if no port is open. Look for further ports if that is due."""
        if self._backoff.until <= time.monotonic():
            if not self.opened and self._problem[1] == "memlock":  # others may have freed some
                self._search()
            elif not self._searching.locked():
                handover.start(self._search, name="objstore-ports")
        if not self.opened:
            raise RDMAUnavailableError(*self._problem)

    def _search(self) -> None:
        with self._searching, suppress(RDMAUnavailableError, MemlockError):
            if self._backoff.until <= time.monotonic():
                self._open(again=True)
        if self._closed:  # `close` does not wait for a search
            self.close()

    def _open(self, *, again: bool) -> None:
        config = self._config
        assert config.transport != "http"
        try:
            self.opened += open_rails(
                config.devices,
                transport=config.transport,
                dc_key=config.dc_key,
                traffic_class=config.traffic_class,
                service_level=config.service_level,
                pkey=config.pkey,
                near=self._near,
                besides={rail.name for rail in self.opened} if again else None,
            )
        except (RDMAUnavailableError, MemlockError) as error:
            self._problem = (str(error), error.reason)
            raise
        finally:
            if self.opened:
                self._backoff.fail(time.monotonic(), _REOPEN_SECONDS)
            else:
                self._backoff.until = time.monotonic() + _REOPEN_SECONDS

    def close(self) -> None:
        self._closed = True
        for rail in self.opened:
            rail.close()
