"""Uploads an object of unknown size."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial

from .._buffers.memory import Memory
from .._config import MAX_PART_BYTES
from .._net.http import object_path
from .._net.transport import Transport
from .._threads import handover
from .._threads.job import Job, Ticket
from .._types import ObjectInfo
from .multipart import MAX_PARTS, Multipart
from .object_headers import ObjectHeaders
from .part_plan import even_cut, smallest_part
from .upload import Upload

_MAX_BUFFERED_BYTES = 384 << 20
_MIN_PARTS_IN_PLACE = 4
_PARTS_PER_DOUBLING = 1000


def part_limit(part_size: int, sent: int) -> int:
    """Return the size of the next part. Parts grow, so that 10,000 of them hold terabytes."""
    return min(part_size << (sent // _PARTS_PER_DOUBLING), MAX_PART_BYTES)


class PartWriter:
    """Cuts a stream into parts. It serves one thread at a time, and must be aborted after an error.

    The caller may reuse its buffer after each write. So a write either is copied, and sent while
    the caller goes on, or is sent in place while the caller waits. Waiting leaves ports idle unless
    the write has several parts, so only such writes are sent in place.

    A full buffer is sent only when more data arrives. A stream of one part is an ordinary Upload.
    """

    @handover.entry
    def __init__(
        self,
        opener: AbstractContextManager[Transport],
        bucket: str,
        key: str,
        headers: ObjectHeaders,
    ) -> None:
        self._key = key
        self._bucket = bucket
        self._path = object_path(bucket, key)
        self._headers = headers
        self._cleanup = ExitStack()
        self._transport = self._cleanup.enter_context(opener)
        self._job = Job(self._transport.config.threads)
        self._sending = Ticket()
        self._upload: Multipart | None = None
        self._parts = 0
        self._sent_bytes = 0
        self._free: deque[Memory] = deque()  # tasks return their buffers here
        self._borrowed: set[Memory] = set()  # buffers that are free, being filled or being sent
        self._committed = False
        self._use(Memory.allocate(0))

    def _use(self, buffer: Memory) -> None:
        self._buffer, self._filled = buffer, 0

    @property
    def _limit(self) -> int:
        return part_limit(self._transport.config.part_size, self._parts)

    @handover.entry
    def write(self, pieces: Sequence[Memory]) -> None:
        self._write(pieces)

    def _write(self, pieces: Sequence[Memory]) -> None:
        for source in pieces:
            if source.size >= _MIN_PARTS_IN_PLACE * self._limit:
                self._send_in_place(source)
            else:
                self._copy(source)

    def _copy(self, source: Memory) -> None:
        done = 0
        while done < source.size:
            if self._filled == self._limit:
                self._send_buffer()
            if not self._buffer.size:
                self._use(self._take_buffer())
            size = min(source.size - done, self._buffer.size - self._filled)
            place = self._buffer.slice(self._filled, size)
            self._transport.staging.copy([(place, source.slice(done, size))])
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
        self._job.finish(self._sending)

    def _send_buffer(self) -> None:
        self._send(self._buffer.slice(0, self._filled), self._buffer)
        self._use(Memory.allocate(0))

    @handover.entry
    def copy_parts(self, version: ObjectInfo) -> None:
        """Begin with this version of the object itself, which the store copies."""
        done = 0
        while rest := version.size - done:
            size = even_cut(rest, smallest_part(self._limit), self._limit)
            upload, number = self._add_part(size)
            self._job.submit(
                [partial(upload.copy_part, number, version.etag, done, size)], self._sending
            )
            done += size

    def _send(self, part: Memory, buffer: Memory | None) -> None:
        upload, number = self._add_part(part.size)

        def send() -> None:
            upload.put_part(number, [part], rdma=True)
            if buffer is not None:
                self._free.append(buffer)

        self._job.submit([send], self._sending)

    def _add_part(self, size: int) -> tuple[Multipart, int]:
        """Return the upload, and the number of its next part."""
        if self._parts == MAX_PARTS:
            raise ValueError(
                f"{self._key!r} needs more than {MAX_PARTS} parts; raise part_size, or split it"
            )
        if self._upload is None:
            self._upload = Multipart(self._transport, self._job, self._path, self._headers)
        self._parts += 1
        self._sent_bytes += size
        return self._upload, self._parts

    @handover.entry
    def commit(self, last: Sequence[Memory]) -> ObjectInfo:
        info = self._store(last)
        self._committed = True
        self._close()
        return info

    def _store(self, last: Sequence[Memory]) -> ObjectInfo:
        if self._upload or self._filled:  # a small object needs no part buffer
            self._write(last)
            last = [self._buffer.slice(0, self._filled)]
        if self._upload is None:
            whole = Upload(self._bucket, self._key, last, self._headers, rdma=True)
            return whole.run_in(self._transport, self._job)
        if self._filled:
            self._send_buffer()
        self._job.finish(self._sending)
        etag, version_id = self._upload.complete(refresh=self._upload.look_up_part)
        self._upload = None
        return ObjectInfo(self._key, self._sent_bytes, etag, version_id)

    @handover.entry
    def abort(self) -> None:
        self._close()

    def _close(self) -> None:
        """Release the buffers and the client, and abort the upload unless it is complete."""
        with self._cleanup:
            self._cleanup.callback(self._release_buffers)
            self._cleanup.callback(self._use, Memory.allocate(0))
            if self._upload is not None:
                self._cleanup.callback(self._upload.abort)
            self._job.close()

    def _release_buffers(self) -> None:
        self._free.clear()
        while self._borrowed:
            self._transport.staging.release(self._borrowed.pop(), reuse=self._committed)
