"""Stores buffers as one object."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from .._buffers.memory import Memory
from .._net.http import Request, object_path
from .._net.transport import Transport
from .._net.write_id import MAX_TIMEOUT_SECONDS, NoWriteIDError, WriteID
from .._threads.job import Job
from .._types import ObjectInfo, Progress
from .multipart import Multipart
from .object_headers import ObjectHeaders
from .part_plan import COPIED_PART_BYTES, plan_parts
from .put import put

_MAX_BODY_BYTES = 8 << 10  # an HTTP body this short costs less than a registration and a READ


class Upload:
    """One object on its way to the store. It appears whole, and at most once.

    Up to part_size it is one PutObject, which a write ID makes safe to repeat. If it is larger, or
    cannot have an ID, it is a multipart upload.
    """

    def __init__(
        self,
        bucket: str,
        key: str,
        sources: Sequence[Memory],
        headers: ObjectHeaders,
        *,
        rdma: bool,
    ) -> None:
        self.key = key
        self.size = sum(source.size for source in sources)
        self._path = object_path(bucket, key)
        self._sources = [source for source in sources if source.size]
        self._headers = headers
        self._rdma = rdma

    def run(self, transport: Transport, progress: Progress | None = None) -> ObjectInfo:
        """Store the object, with threads of its own."""
        job = Job(transport.config.threads, self.size, progress)
        return self._store(transport, job, parallel=True)

    def run_in(self, transport: Transport, job: Job) -> ObjectInfo:
        """Store the object as one task of a job, with one request at a time."""
        return self._store(transport, job, parallel=False)

    def _store(self, transport: Transport, job: Job, *, parallel: bool) -> ObjectInfo:
        config = transport.config
        if self.size <= config.part_size and config.timeout <= MAX_TIMEOUT_SECONDS:
            with suppress(NoWriteIDError):
                return self._put_whole(transport, job, transport.new_write_id())
        return self._put_parts(transport, job, parallel=parallel)

    def _put_whole(self, transport: Transport, job: Job, write_id: WriteID) -> ObjectInfo:
        headers = {**self._headers.create, **self._headers.commit}
        request = Request("PUT", self._path, {}, headers, commits=True, write_id=write_id)
        rdma, with_crc = self._rdma and self.size > _MAX_BODY_BYTES, self._headers.checksum
        stored = put(transport, job, request, self._sources, rdma=rdma, with_crc=with_crc)
        job.advance(self.size)
        return ObjectInfo(self.key, self.size, stored.etag.strip('"'), stored.version_id)

    def _put_parts(self, transport: Transport, job: Job, *, parallel: bool) -> ObjectInfo:
        part_size = transport.config.part_size
        if self._headers.checksum and any(source.on_gpu for source in self._sources):
            part_size = min(part_size, COPIED_PART_BYTES)  # the CPU needs a copy of each
        parts = dict(enumerate(plan_parts(self._sources, part_size), 1))

        def send(number: int) -> None:
            upload.put_part(number, parts[number], rdma=self._rdma)

        def send_and_report(number: int) -> None:
            send(number)
            job.advance(sum(piece.size for piece in parts[number]))

        upload = Multipart(transport, job, self._path, self._headers)
        try:
            if parallel:
                job.run([partial(send_and_report, number) for number in parts])
            else:
                for number in parts:
                    send_and_report(number)
            return ObjectInfo(self.key, self.size, *upload.complete(refresh=send))
        except BaseException:
            upload.abort()
            raise
