"""Opens channels, and keeps idle ones."""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial

from .._deadline import Deadline
from .._verbs import Rail
from .http import Channel, NoAnswerError, Watch, dial
from .nodes import Route

_MAX_IDLE = 256  # a quarter of the usual limit on open files
_CONNECT_SECONDS = 5
_BOUND_CONNECT_SECONDS = 2  # long enough for one lost SYN
_FIRST_BOUND_CONNECT_SECONDS = 0.25  # behind a front-end network, each new process waits this long
_MIN_BOUND_CONNECT_SECONDS = 0.02
_REBIND_SECONDS = 300


class ChannelPool:
    """Lends one channel to each attempt."""

    def __init__(self, tls: ssl.SSLContext | None, timeout: int) -> None:
        self.ever_connected = False
        self._tls = tls
        self._timeout = timeout
        self._lock = threading.Lock()
        self._idle: list[tuple[Route, Channel]] = []  # the oldest first
        self._max_idle = _MAX_IDLE
        self._bound: set[Rail] = set()  # their addresses have reached an endpoint
        self._unbound: set[Rail] = set()  # their addresses do not reach the endpoints
        self._next_rebind: dict[Rail, float] = {}

    @contextmanager
    def lend(
        self, route: Route, deadline: Deadline, watch: Watch = nullcontext
    ) -> Iterator[Channel]:
        address = route.rail.address if route.rail else None
        channel = self._take_idle(route, address)
        if channel is None:
            endpoint, sock = route.node.endpoint, self._dial(route, deadline, watch)
            tls = self._tls if endpoint.tls else None
            with sock.dup() as twin, watch(twin):  # the handshake takes over the original
                channel = Channel(sock, endpoint, tls, self._timeout)
            channel.rail_address = address
            self.ever_connected = True
        channel.timed.deadline = deadline
        try:
            yield channel
        finally:
            route.node.features = channel.features or route.node.features
            if channel.is_idle():
                with self._lock:
                    self._idle.append((route, channel))
                if len(self._idle) > self._max_idle:
                    self._trim()
            else:
                channel.close()

    def _take_idle(self, route: Route, rail_address: str | None) -> Channel | None:
        while True:
            with self._lock:
                entry = next((entry for entry in reversed(self._idle) if entry[0] is route), None)
                if entry is None:
                    return None
                self._idle.remove(entry)
            if entry[1].rail_address == rail_address and entry[1].is_reusable():
                return entry[1]
            entry[1].close()

    def _dial(self, route: Route, deadline: Deadline, watch: Watch = nullcontext) -> socket.socket:
        """Connect from the rail's address if that works: by default, nodes demand it."""
        node, rail = route.node, route.rail
        connect = partial(dial, node.address, node.endpoint.port, deadline=deadline, watch=watch)
        if rail is None or rail.address in (None, node.source) or rail in self._unbound:
            return connect(None, _CONNECT_SECONDS)
        seconds: float = _BOUND_CONNECT_SECONDS
        if rail not in self._bound:  # leave time to find out that only the other address works
            if rail not in self._next_rebind:  # no node has asked for the rail's address yet
                seconds = _FIRST_BOUND_CONNECT_SECONDS
            seconds = min(seconds, max(deadline.remaining() / 2, _MIN_BOUND_CONNECT_SECONDS))
        try:
            sock = connect(rail.address, seconds)
        except NoAnswerError as error:
            if isinstance(error.__cause__, ConnectionRefusedError):  # so the route works
                raise
        else:
            self._bound.add(rail)
            return sock
        sock = connect(None, _CONNECT_SECONDS)
        self._unbound.add(rail)
        return sock

    def bind_again(self, route: Route) -> None:
        """Try the rail's address for the next connection, because the node refused another."""
        rail, now = route.rail, time.monotonic()
        if rail in self._unbound and self._next_rebind.get(rail, 0) <= now:
            self._next_rebind[rail] = now + _REBIND_SECONDS
            self._unbound.discard(rail)

    def close(self) -> None:
        """Close the idle channels, and the others when they are returned."""
        self._max_idle = 0
        self._trim()

    def _trim(self) -> None:
        """Close the oldest idle channels."""
        with self._lock:
            surplus = self._idle[: max(0, len(self._idle) - self._max_idle)]
            del self._idle[: len(surplus)]
        for _, channel in surplus:
            channel.close()
