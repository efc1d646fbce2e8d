"""Opens channels, and keeps idle ones."""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ._http import Channel, NoAnswerError, dial
from ._routes import Route
from ._verbs import Rail

_MAX_IDLE = 256  # a quarter of the usual limit on open files
_CONNECT_SECONDS = 5
_BOUND_CONNECT_SECONDS = 2  # long enough for one lost SYN
_REBIND_SECONDS = 300


class ChannelPool:
    """Lends one channel to each attempt."""

    def __init__(self, tls: ssl.SSLContext | None, timeout: int) -> None:
        self._tls = tls
        self._timeout = timeout
        self._lock = threading.Lock()
        self._idle: list[tuple[Route, Channel]] = []  # the oldest first
        self._unbound: set[Rail] = set()  # their addresses do not reach the endpoints
        self._next_rebind: dict[Rail, float] = {}

    @contextmanager
    def lend(self, route: Route) -> Iterator[Channel]:
        channel = self._take_idle(route)
        if channel is None:
            endpoint = route.node.endpoint
            channel = Channel(
                self._dial(route), endpoint, self._tls if endpoint.tls else None, self._timeout
            )
        try:
            yield channel
        finally:
            route.node.features = channel.features or route.node.features
            if channel.is_reusable():
                with self._lock:
                    self._idle.append((route, channel))
                self.trim(_MAX_IDLE)
            else:
                channel.close()

    def _take_idle(self, route: Route) -> Channel | None:
        while True:
            with self._lock:
                entry = next((entry for entry in reversed(self._idle) if entry[0] is route), None)
                if entry is None:
                    return None
                self._idle.remove(entry)
            if entry[1].is_reusable():
                return entry[1]
            entry[1].close()

    def _dial(self, route: Route) -> socket.socket:
        """Connect from the rail's address if that works: by default, nodes demand it."""
        node, rail = route.node, route.rail
        if rail is None or rail.address in (None, node.source) or rail in self._unbound:
            return dial(node.address, node.endpoint.port, None, _CONNECT_SECONDS)
        try:
            return dial(node.address, node.endpoint.port, rail.address, _BOUND_CONNECT_SECONDS)
        except NoAnswerError as error:
            if isinstance(error.__cause__, ConnectionRefusedError):  # so the route works
                raise
        sock = dial(node.address, node.endpoint.port, None, _CONNECT_SECONDS)
        self._unbound.add(rail)
        return sock

    def bind_again(self, route: Route) -> None:
        """Try the rail's address for the next connection, because the node refused another."""
        rail, now = route.rail, time.monotonic()
        if rail in self._unbound and self._next_rebind.get(rail, 0) <= now:
            self._next_rebind[rail] = now + _REBIND_SECONDS
            self._unbound.discard(rail)

    def trim(self, keep: int) -> None:
        """Close the oldest idle channels."""
        with self._lock:
            surplus = self._idle[: max(0, len(self._idle) - keep)]
            del self._idle[: len(surplus)]
        for _, channel in surplus:
            channel.close()
