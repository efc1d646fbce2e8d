"""Stores an object whose bytes arrive in many writes."""

from __future__ import annotations

import os
import threading
import weakref
from collections import deque
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial

from .._buffers.memory import Memory
from .._config import MAX_PART_BYTES
from .._net.http import object_path
from .._net.transport import Transport
from .._threads.pipeline import Pipeline
from .._types import ObjectInfo
from .multipart import MAX_PARTS, Multipart
from .object_headers import ObjectHeaders
from .part_plan import even_cut, smallest_part
from .upload import Upload

_SMALL_BYTES = 128 << 10  # the first buffer, and the longest write that skips Memory.of
_MAX_BUFFERED_BYTES = 384 << 20
_MIN_PARTS_IN_PLACE = 4
_PARTS_PER_DOUBLING = 1000


def part_limit(part_size: int, sent: int) -> int:
    """Return the size of the next part. Parts grow, so that 10,000 of them hold terabytes."""
    return min(part_size << (sent // _PARTS_PER_DOUBLING), MAX_PART_BYTES)


class UploadStream:
    """An object that is written piece by piece. Get one from Client.open_upload.

    Only `commit`, or the end of a `with` block without an exception, creates the object. An
    exception in `write` aborts the upload, so an object never lacks a piece. Calls from several
    threads take turns. A forked child can neither use nor abort its parent's stream.
    """

    def __init__(self, writer: PartWriter) -> None:
        self._writer = writer
        self._pid = os.getpid()
        self._lock = threading.RLock()  # a signal handler may call abort
        self._torn = False  # a write has begun and not succeeded
        self._aborted = False  # by the caller
        self._info: ObjectInfo | None = None
        self._finalizer = weakref.finalize(self, _abandon, writer, self._pid)
        # Not at exit, when another handler may still commit. The stubs lack this property.
        self._finalizer.atexit = False  # type: ignore[misc]

    @property
    def closed(self) -> bool:
        """Whether the upload has been committed or aborted, or has failed."""
        return not self._finalizer.alive

    def write(self, buffer: object) -> int:
        """Append a buffer, array or tensor, and return its size in bytes.

        The buffer may be reused on return. Parts are sent in the background, so a failure may be
        raised by a later `write`, or by `commit`.
        """
        self._check_process()
        with self._lock:
            self._check_open()
            self._torn = True
            try:
                size = self._writer.write(buffer)
            except BaseException:
                self._close()
                raise
            self._torn = False
            return size

    def commit(self) -> ObjectInfo:
        """Create the object, which is durable on return. Further calls return the same result."""
        self._check_process()
        with self._lock:
            if self._info is None:
                self._check_open()
                try:
                    self._torn = True
                    self._info = self._writer.commit()
                finally:
                    self._close()
            return self._info

    def abort(self) -> None:
        """Discard the upload. This does nothing if the stream is closed."""
        if os.getpid() == self._pid:
            with self._lock:
                self._aborted = True
                self._close()

    def _start_with(self, version: ObjectInfo) -> None:
        """Begin with this version of the object itself, which must be large enough for a part.

        The store copies it. Call this before any write, and abort the stream after an error.
        """
        with self._lock:
            self._writer.copy_parts(version)

    def _check_process(self) -> None:
        if os.getpid() != self._pid:
            raise ValueError("the upload belongs to the parent process; open one in this process")

    def _check_open(self) -> None:
        if self._torn or self.closed:
            state = "is committed" if self._info else "has failed" if self._torn else "was aborted"
            raise ValueError(f"the upload of {self._writer.key!r} {state}; open a new one")

    def _close(self) -> None:
        if self._finalizer.detach():
            self._writer.close()

    def __enter__(self) -> UploadStream:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None:
            self.abort()
        elif not self._aborted and os.getpid() == self._pid:
            self.commit()


def _abandon(writer: PartWriter, pid: int) -> None:
    """Abort on a new thread: garbage collection may interrupt one that holds our locks."""
    if os.getpid() == pid:
        with suppress(RuntimeError):  # the interpreter is exiting
            threading.Thread(target=writer.close, name="objstore", daemon=True).start()


class PartWriter:
    """Cuts a stream into parts. It serves one thread at a time, and must be closed after an error.

    The caller may reuse its buffer after each write. So a write either is copied, and sent while
    the caller goes on, or is sent in place while the caller waits. Waiting leaves ports idle unless
    the write has several parts, so only such writes are sent in place.

    A full buffer is sent only when more data arrives. A stream of one part is an ordinary Upload.
    """

    def __init__(
        self,
        opener: AbstractContextManager[Transport],
        bucket: str,
        key: str,
        headers: ObjectHeaders,
    ) -> None:
        self.key = key
        self._bucket = bucket
        self._path = object_path(bucket, key)
        self._headers = headers
        self._cleanup = ExitStack()
        self._transport = self._cleanup.enter_context(opener)
        self._job = Pipeline(self._transport.config.threads)
        self._upload: Multipart | None = None
        self._parts = 0
        self._sent_bytes = 0
        self._free: deque[Memory] = deque()  # tasks return their buffers here
        self._borrowed: set[Memory] = set()  # buffers that are free, being filled or being sent
        self._committed = False
        self._use(Memory.allocate(_SMALL_BYTES))

    def _use(self, buffer: Memory, filled: int = 0) -> None:
        self._buffer, self._view, self._filled = buffer, buffer.view, filled

    @property
    def _limit(self) -> int:
        return part_limit(self._transport.config.part_size, self._parts)

    def write(self, data: object) -> int:
        if isinstance(data, (bytes, bytearray)) or (
            isinstance(data, memoryview) and data.format == "B" and data.strides == (1,)
        ):
            size, start = len(data), self._filled
            if size <= _SMALL_BYTES and start + size <= self._buffer.size:
                self._view[start : start + size] = data
                self._filled += size
                return size
        source = Memory.of(data, writable=False)
        source.synchronize()
        if source.size >= _MIN_PARTS_IN_PLACE * self._limit:
            self._send_in_place(source)
        else:
            self._copy(source)
        return source.size

    def _copy(self, source: Memory) -> None:
        done = 0
        while done < source.size:
            if self._filled == self._limit:
                self._send_buffer()
            if self._filled == self._buffer.size:
                larger = self._take_buffer()
                larger.view[: self._filled] = self._view
                self._use(larger, self._filled)
            size = min(source.size - done, self._buffer.size - self._filled)
            self._buffer.slice(self._filled, size).copy_from(source.slice(done, size))
            self._filled += size
            done += size

    def _take_buffer(self) -> Memory:
        limit = self._limit
        while self._free or len(self._borrowed) >= max(2, _MAX_BUFFERED_BYTES // limit):
            self._job.wait(lambda: self._free)
            if (buffer := self._free.popleft()).size == limit:
                return buffer
            self._borrowed.remove(buffer)  # parts have grown since
            self._transport.staging.release(buffer, reuse=True)
        buffer = self._transport.staging.take(limit)
        self._borrowed.add(buffer)
        return buffer

    def _send_in_place(self, source: Memory) -> None:
        done = 0
        smallest = smallest_part(self._limit)
        if self._filled:
            done = max(0, smallest - self._filled)
            self._copy(source.slice(0, done))
            self._send_buffer()
        while rest := source.size - done:
            size = even_cut(rest, smallest, self._limit)
            self._send(source.slice(done, size), None)
            done += size
        self._job.drain()

    def _send_buffer(self) -> None:
        self._send(self._buffer.slice(0, self._filled), self._buffer)
        self._use(Memory.allocate(0))

    def copy_parts(self, version: ObjectInfo) -> None:
        done = 0
        while rest := version.size - done:
            size = even_cut(rest, smallest_part(self._limit), self._limit)
            upload, number = self._add_part(size)
            self._job.start(partial(upload.copy_part, number, version.etag, done, size))
            done += size

    def _send(self, part: Memory, buffer: Memory | None) -> None:
        upload, number = self._add_part(part.size)

        def send() -> None:
            upload.put_part(number, [part], rdma=True)
            if buffer is not None:
                self._free.append(buffer)

        self._job.start(send)

    def _add_part(self, size: int) -> tuple[Multipart, int]:
        """Return the upload, and the number of its next part."""
        if self._parts == MAX_PARTS:
            raise ValueError(
                f"{self.key!r} needs more than {MAX_PARTS} parts; raise part_size, or split it"
            )
        if self._upload is None:
            self._upload = Multipart(self._transport, self._job, self._path, self._headers)
        self._parts += 1
        self._sent_bytes += size
        return self._upload, self._parts

    def commit(self) -> ObjectInfo:
        info = self._store()
        self._committed = True
        return info

    def _store(self) -> ObjectInfo:
        if self._upload is None:
            sources = [self._buffer.slice(0, self._filled)]
            whole = Upload(self._bucket, self.key, sources, self._headers, rdma=True)
            return whole.run_in(self._transport, self._job)
        if self._filled:
            self._send_buffer()
        self._job.drain()
        etag, version_id = self._upload.complete(refresh=self._upload.look_up_part)
        self._upload = None
        return ObjectInfo(self.key, self._sent_bytes, etag, version_id)

    def close(self) -> None:
        """Release the buffers and the client, and abort the upload unless it is complete."""
        with self._cleanup:
            self._cleanup.callback(self._release_buffers)
            self._cleanup.callback(self._use, Memory.allocate(0))
            if self._upload is not None:
                self._cleanup.callback(self._upload.abort)
            self._job.cancel()

    def _release_buffers(self) -> None:
        self._free.clear()
        while self._borrowed:
            self._transport.staging.release(self._borrowed.pop(), reuse=self._committed)
