"""Applies a deadline to the socket calls of http.client."""

from __future__ import annotations

import io
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._deadline import NEVER

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer


class TimedSocket:
    """A socket's timeout starts again with every byte. This shortens it before each call."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._timeout = 0.0
        self.deadline = NEVER

    def settimeout(self, seconds: float) -> None:
        self._timeout = seconds
        self._shorten()

    def _shorten(self) -> None:
        seconds = self.deadline.socket_timeout(self._timeout)
        if seconds != self._socket.gettimeout():  # Setting it is a system call.
            self._socket.settimeout(seconds)

    def sendall(self, data: bytes | memoryview) -> None:
        if not self.deadline.is_set:
            self._socket.sendall(data)
            return
        rest = memoryview(data)
        while rest:  # with TLS, sendall applies the timeout to each record
            self._shorten()
            rest = rest[self._socket.send(rest) :]

    def makefile(self, _mode: str) -> io.BufferedIOBase:
        if not self.deadline.is_set:
            return self._socket.makefile("rb")
        return io.BufferedReader(_Reader(self._socket.makefile("rb", 0), self._shorten))


class _Reader(io.RawIOBase):
    def __init__(self, raw: socket.SocketIO, before_read: Callable[[], None]) -> None:
        self._raw = raw
        self._before_read = before_read

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int | None:
        self._before_read()
        return self._raw.readinto(buffer)

    def close(self) -> None:
        if hasattr(self, "_raw"):  # a signal may have interrupted `__init__`
            self._raw.close()
        super().close()
