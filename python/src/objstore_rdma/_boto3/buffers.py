"""Bounds the memory for object data, and serves a response's body from it."""

from __future__ import annotations

import io
import os
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from typing import TYPE_CHECKING

from .._config import STAGING_BYTES
from .._threads import handover
from .settings import DeclinedError

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer


class Budget:
    """The bytes that one process may hold.

    botocore streams a body, whereas RDMA needs all of it in memory. Ten threads with parts of 1 GiB
    work today, and must not exhaust the host. So a request that finds no room goes to botocore.
    """

    def __init__(self, limit: int, wait_seconds: float) -> None:
        self.limit = limit
        self._wait_seconds = wait_seconds
        self._reset()
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._changed = threading.Condition()  # reentrant, because a finalizer may release
        self._held: dict[object, int] = {}

    @contextmanager
    def reserve(self, size: int) -> Iterator[None]:
        ticket = object()
        give_up_at = time.monotonic() + (self._wait_seconds if size <= self.limit else 0)
        with self._changed:
            while sum(self._held.copy().values()) + size > self.limit:
                if time.monotonic() >= give_up_at:
                    message = f"its RDMA buffers would exceed {self.limit >> 20} MiB"
                    raise DeclinedError("buffers", message)
                handover.check()
                self._changed.wait(handover.POLL_SECONDS)
            self._held[ticket] = size
        try:
            yield
        finally:
            with self._changed:
                self._held.pop(ticket, None)  # a forked child has forgotten it
                self._changed.notify_all()


# s3transfer reads each body at once, so room is worth waiting for. A program may never read one.
FOR_TRANSFERS = Budget(STAGING_BYTES, wait_seconds=10)
FOR_RANGES = Budget(2 * STAGING_BYTES, wait_seconds=0)


class Body(io.RawIOBase):
    """Data that has arrived, as urllib3 expects it from http.client. It closes at its end."""

    # StreamingBody.set_socket_timeout follows these attributes. Nothing is left to time out.
    fp = SimpleNamespace(raw=SimpleNamespace(_sock=SimpleNamespace(settimeout=lambda _: None)))

    def __init__(self, data: bytes | memoryview, resources: ExitStack | None = None) -> None:
        """`resources` keep the data valid, and are released when the body is closed."""
        self._data = data
        self._position = 0
        self._resources = resources or ExitStack()

    def unread_view(self) -> memoryview | None:
        """Return all the data, unless some has been read. It is valid until the body is closed."""
        return None if self._position else memoryview(self._data)

    def readable(self) -> bool:
        return True

    def read(self, size: int | None = -1, /) -> bytes:
        start = self._position
        end = len(self._data) if size is None or size < 0 else start + size
        chunk = bytes(self._data[start:end])  # this does not copy the whole of a bytes object
        self._position += len(chunk)
        if self._position >= len(self._data):
            self.close()
        return chunk

    def read1(self, size: int | None = -1, /) -> bytes:
        return self.read(size)

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        view = memoryview(buffer).cast("B")
        chunk = self.read(len(view))
        view[: len(chunk)] = chunk
        return len(chunk)

    def close(self) -> None:
        self._data = b""
        if hasattr(self, "_resources"):  # a signal may have interrupted `__init__`
            self._resources.close()
        super().close()
