"""Reads ranges of one version of an object."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import TypeVar

from .._buffers.memory import Memory
from .._config import MAX_BLOCK_EXCESS, SHORT_BYTES
from .._net.http import Request, Response, object_path
from .._net.transport import NeedsStagingError, Transport
from .._rdma.registry import lockable_bytes
from .._rdma.staging import block_bytes
from .._threads.job import Job
from .._types import BatchEntry, ObjectInfo, Progress
from ..errors import NotFoundError, PreconditionError, ProtocolError, S3Error
from .batch import BatchesUnsupportedError, send_batch
from .read_plan import NARROW, Limits, Range, Run, Source, Window, plan_reads

T = TypeVar("T")

_MAX_UNCHECKED_BYTES = 4 << 20  # up to this size, a copy is cheaper than a HEAD request
NO_BATCHES_SECONDS = 60


def has_batches(transport: Transport) -> bool:
    """Report whether a batched GET is worth trying."""
    return transport.store_lacks_batches_until <= time.monotonic()


def keep_in_place(transport: Transport, limits: Limits, memories: Iterable[Memory]) -> Limits:
    """Return limits that respect OBJSTORE_GPU=direct, which copies only the shortest ranges."""
    if transport.config.gpu == "direct" and any(memory.on_gpu for memory in memories):
        return limits._replace(short_bytes=SHORT_BYTES)
    return limits


def fill(
    transport: Transport, job: Job, window: Window[Source], read: Callable[[Memory], None]
) -> None:
    """Fill a window's destinations. `read` puts its runs into the memory that it is given."""
    first = window.places[0][0]
    if len(window.places) == 1:
        with suppress(NeedsStagingError):
            read(first)
            return
    # A pool may serve a window with a full one's block, so it must count as a full one.
    size, full = block_bytes(window.size), block_bytes(window.limits.window_bytes)
    size = full if size * MAX_BLOCK_EXCESS >= full else size
    with job.copying(size, window.limits.held_bytes), transport.staging.lend(first, size) as block:
        read(host := block.slice(0, window.size))
        transport.staging.copy([(to, host.slice(at, to.size)) for to, at in window.places])


class Download:
    """Reads from one object.

    The object may be replaced between two requests. So all requests of a call carry one ETag in
    If-Match. If that fails and the bucket keeps versions, they name the old version instead. They
    do not do so at first, because it takes the further permission s3:GetObjectVersion.
    """

    def __init__(
        self,
        transport: Transport,
        bucket: str,
        key: str,
        version: ObjectInfo | None,
        job: Job | None = None,
    ) -> None:
        if not isinstance(version, (ObjectInfo, type(None))):
            raise TypeError("version must be an ObjectInfo, such as head() returns")
        self._transport = transport
        self._bucket = bucket
        self._key = key
        self._path = object_path(bucket, key)
        self._version = version
        self._headers = transport.config.encryption.access_headers
        self._job = job or Job()

    def head(self) -> ObjectInfo:
        """Return the version that this download reads."""
        if self._version is None:
            try:
                self._version, _, _ = self._transport.request(
                    self._job, Request("HEAD", self._path, {}, self._headers), self._describe
                )
            except S3Error:
                self.read_bytes(0, 1)  # unlike the answer to a HEAD, this one says why
                raise
        return self._version

    def read_bytes(self, offset: int, length: int | None) -> bytes:
        """Return at most length bytes by HTTP. If there are any, `head` needs no request."""
        if length == 0:
            self.head()
            return b""

        def receive(response: Response) -> bytes:
            info, count = self._check_range(response, offset, length)
            data = bytearray(count)
            response.read_into(Memory.of(data, writable=True))
            self._version = self._version or info
            return bytes(data)

        try:
            return self._pinned(
                lambda version_id: self._transport.request(
                    self._job, self._request(offset, length, version_id), receive
                )
            )
        except S3Error as error:
            if error.status != HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                raise
        return b""

    def read_ranges(
        self, ranges: Sequence[Range], progress: Progress | None, *, whole: bool, cut: bool = False
    ) -> ObjectInfo:
        """Fill every range. With whole, they must end where the object does.

        `cut` says that the caller has cut them to use several rails, so only short ones are joined.
        """
        transport, memories = self._transport, [memory for _, memory in ranges]
        size = sum(memory.size for memory in memories)
        self._job = Job(transport.config.threads, size, progress)
        registered = transport.registry.keeps_any(memories)
        if len(ranges) == 1 and not registered and self._read_without_head(*ranges[0], whole=whole):
            return self.head()
        limits = NARROW
        if len(ranges) > 1 and has_batches(transport) and not registered:
            limits = keep_in_place(transport, Limits.of(size, lockable_bytes()), memories)
            limits = limits._replace(short_bytes=SHORT_BYTES) if cut else limits
        plan = plan_reads({self._key: ranges}, transport.config.part_size, limits, read_gaps=False)
        end = max((offset + memory.size for offset, memory in ranges), default=0)
        self._check_size(end, whole=whole)
        self._job.run([partial(self._read_window, window) for window in plan])
        return self.head()

    def _read_without_head(self, offset: int, memory: Memory, *, whole: bool) -> bool:
        """Report whether one request into scratch memory has given both the size and the bytes."""
        if self._version or not 0 < memory.size <= _MAX_UNCHECKED_BYTES:
            return False
        with self._transport.staging.lend(memory, memory.size) as scratch:
            try:
                self._version = self._get(offset, scratch, None)
            except S3Error as error:
                if error.status == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                    return False
                raise
            self._check_size(offset + memory.size, whole=whole)
            self._transport.staging.copy([(memory, scratch)])
        self._job.advance(memory.size)
        return True

    def _check_size(self, end: int, *, whole: bool) -> None:
        """This precedes every write to a buffer, so that a wrong key does not destroy it."""
        size = self.head().size
        if whole and end != size:
            fix = "pass offset=0 to read only its start" if end < size else "pass a slice of it"
            raise ValueError(
                f"{self._key!r} has {size} bytes, but the buffer has {end}; allocate head(bucket, "
                f"key).size bytes, or {fix}"
            )
        if end > size:
            raise ValueError(
                f"{self._key!r} has {size} bytes, but the offset plus the buffer's size is {end}; "
                "pass a smaller buffer or offset"
            )

    def read_range(self, offset: int, memory: Memory) -> None:
        """Fill memory with one request."""
        self._read_window(Window.of(self._key, offset, memory))

    def _read_window(self, window: Window[str]) -> None:
        fill(self._transport, self._job, window, partial(self.read_runs, window.runs[self._key]))
        self._job.advance(window.size)

    def read_runs(self, runs: list[Run], memory: Memory) -> None:
        """Put each run at its position in memory."""
        self._pinned(partial(self._get_runs, runs, memory))

    def _pinned(self, read: Callable[[str | None], T]) -> T:
        try:
            return read(None)
        except (PreconditionError, NotFoundError) as error:
            if self._version is not None and self._version.version_id is not None:
                with suppress(S3Error):
                    return read(self._version.version_id)
            if isinstance(error, NotFoundError):
                raise
            raise PreconditionError(
                f"{self._key!r} was replaced while it was being read; read it again",
                error.status,
                error.code,
            ) from None

    def _get_runs(self, runs: list[Run], memory: Memory, version_id: str | None) -> None:
        transport = self._transport
        if len(runs) > 1 and has_batches(transport):
            entries = [BatchEntry(self._key, *run, version_id, self.head().etag) for run in runs]
            try:
                results = send_batch(transport, self._job, self._bucket, entries, memory)
            except BatchesUnsupportedError:
                transport.store_lacks_batches_until = time.monotonic() + NO_BATCHES_SECONDS
            else:
                for result in results:
                    result.check()
                    self._check_version(result.etag, result.size)
                return
        for offset, length, at in runs:
            self._get(offset, memory.slice(at, length), version_id)

    def _get(self, offset: int, memory: Memory, version_id: str | None) -> ObjectInfo:
        try:
            return self._get_in_place(offset, memory, version_id)
        except NeedsStagingError:
            if memory.block is None:
                raise  # `fill` stages the caller's own memory.
        with self._transport.staging.lend(memory, memory.size) as other:
            info = self._get_in_place(offset, other, version_id)
            self._transport.staging.copy([(memory, other)])
        return info

    def _get_in_place(self, offset: int, memory: Memory, version_id: str | None) -> ObjectInfo:
        def receive(response: Response) -> ObjectInfo:
            info, count = self._check_range(response, offset, memory.size)
            if response.rdma_bytes is None:
                response.read_into(memory.slice(0, count))
            return info

        request = self._request(offset, memory.size, version_id, memory)
        return self._transport.transfer(self._job, request, receive)

    def _request(
        self, offset: int, length: int | None, version_id: str | None, memory: Memory | None = None
    ) -> Request:
        headers = dict(self._headers)
        if offset or length is not None:
            headers["range"] = f"bytes={offset}-{'' if length is None else offset + length - 1}"
        if self._version is not None:
            headers["if-match"] = f'"{self._version.etag}"'
        query = {"versionId": version_id} if version_id else {}
        return Request("GET", self._path, query, headers, memory=memory)

    def _describe(self, response: Response) -> tuple[ObjectInfo, int, int]:
        """Return the object, and the offset and length of the bytes that the response brings."""
        length = (
            response.number("content-length")
            if response.rdma_bytes is None
            else response.rdma_bytes
        )
        start, size = 0, length
        if response.status == HTTPStatus.PARTIAL_CONTENT:
            text = response.headers.get("content-range", "")
            match = re.fullmatch(r"bytes ([0-9]{1,19})-[0-9]+/([0-9]{1,19})", text)
            if match is None:
                raise ProtocolError(f"the response's Content-Range is {text!r}")
            start, size = int(match[1]), int(match[2])
        etag = response.headers.get("etag", "").strip('"')
        if not etag:
            raise ProtocolError("the response has no ETag; check that the endpoint is the S3 port")
        return (
            ObjectInfo(self._key, size, etag, response.headers.get("x-amz-version-id")),
            start,
            length,
        )

    def _check_range(
        self, response: Response, offset: int, length: int | None
    ) -> tuple[ObjectInfo, int]:
        """Return the object and the length of the response's data, if it is the requested range."""
        info, start, count = self._describe(response)
        self._check_version(info.etag, info.size)
        expected = info.size - offset if length is None else min(length, info.size - offset)
        if (start, count) != (offset, expected):
            raise ProtocolError(
                f"{self._key!r}: got {count} bytes at {start}, expected {expected} at {offset}"
            )
        return info, count

    def _check_version(self, etag: str, size: int) -> None:
        if self._version is not None and (etag, size) != (self._version.etag, self._version.size):
            raise PreconditionError(
                "another version", HTTPStatus.PRECONDITION_FAILED, "PreconditionFailed"
            )
