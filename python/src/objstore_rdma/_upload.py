"""Stores buffers as one object."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from xml.etree import ElementTree as ET

from ._checksum import ALGORITHM, checksum
from ._config import MIN_PART_BYTES
from ._http import NoAnswerError, Request, Response, xml_field
from ._job import Job
from ._memory import Memory
from ._transport import NeedsStagingError, Transport
from ._types import ObjectInfo, Progress
from .errors import Error, ProtocolError, S3Error

_MAX_PARTS = 10_000
_ABORT_SECONDS = 3  # the caller may have pressed Ctrl-C


def plan_parts(
    sources: Sequence[Memory], part_size: int, min_size: int = MIN_PART_BYTES
) -> list[list[Memory]]:
    """Cut the concatenated sources into parts, each a list of pieces.

    A token names one contiguous range, and every part but the last needs min_size bytes. So large
    sources are cut evenly and sent in place. Smaller ones are gathered, and topped up from the
    next source: a part with several pieces is a copy, and never exceeds min_size.
    """
    min_size = max(min_size, -(-sum(source.size for source in sources) // _MAX_PARTS))
    parts: list[list[Memory]] = []
    missing = 0  # from the last part
    for source in sources:
        start = min(missing, source.size)
        if start:
            parts[-1].append(source.slice(0, start))
            missing -= start
        rest = source.size - start
        if rest:
            count = max(1, min(-(-rest // part_size), rest // min_size))
            cuts = [start + rest * i // count for i in range(count + 1)]
            parts += [[source.slice(cuts[i], cuts[i + 1] - cuts[i])] for i in range(count)]
            missing = max(0, min_size - rest)
    return parts or [[]]


@dataclass(frozen=True)
class _Part:
    etag: str
    crc: str | None
    repeated: bool


class Upload:
    """One object on its way to the store. It appears whole, and at most once.

    A node that did not answer may still commit a PutObject, even after its retry and a later write
    have succeeded. And a store without RDMA takes a PutObject with a token for an empty object.
    So every upload is multipart: parts are invisible, and a repeated completion changes nothing.
    """

    def __init__(
        self,
        transport: Transport,
        path: str,
        sources: Sequence[Memory],
        progress: Progress | None,
        *,
        rdma: bool,
    ) -> None:
        self._transport = transport
        self._path = path
        self._rdma = rdma
        self._size = sum(source.size for source in sources)
        self._parts = plan_parts(sources, transport.config.part_size)
        self._job = Job(transport.config.threads, self._size, progress)

    def run(self, key: str, *, overwrite: bool, if_match: str | None) -> ObjectInfo:
        conditions = {} if overwrite else {"if-none-match": "*"}
        if if_match is not None:
            if not overwrite:
                raise ValueError("if_match contradicts overwrite=False; drop one of them")
            conditions["if-match"] = '"' + if_match.strip('"') + '"'
        transport, path = self._transport, self._path
        headers = {"x-amz-checksum-algorithm": ALGORITHM} if transport.config.checksum else {}
        headers.update(transport.config.encryption.create_headers)
        created = transport.request(
            self._job, Request("POST", path, {"uploads": ""}, headers), Response.read_xml
        )
        upload = {"uploadId": xml_field(created, "UploadId")}
        try:
            etag, version_id = self._put_and_complete(upload, conditions)
        except BaseException:
            with suppress(Error):  # the first error is the one to report
                abort = Request("DELETE", path, upload, timeout=_ABORT_SECONDS)
                transport.request(Job(), abort, Response.read_document)
            raise
        return ObjectInfo(key, self._size, etag, version_id)

    def _put_and_complete(
        self, upload: dict[str, str], conditions: dict[str, str]
    ) -> tuple[str, str | None]:
        def put(index: int) -> _Part:
            query = {"partNumber": str(index + 1), **upload}
            return self._put(Request("PUT", self._path, query), self._parts[index])

        def put_and_report(index: int) -> _Part:
            part = put(index)
            self._job.advance(sum(piece.size for piece in self._parts[index]))
            return part

        def complete() -> tuple[str, str | None]:
            headers = {**conditions, **self._transport.config.encryption.access_headers}
            request = Request("POST", self._path, upload, headers, _part_list(parts), commits=True)
            return self._transport.request(self._job, request, _read_completion)

        parts = self._job.run([partial(put_and_report, i) for i in range(len(self._parts))])
        try:
            return complete()
        except S3Error as error:
            if error.code != "InvalidPart":
                raise
        # An unanswered attempt arrived late, and gave its part another ETag.
        parts = [put(index) if part.repeated else part for index, part in enumerate(parts)]
        return complete()

    def _put(self, request: Request, pieces: list[Memory]) -> _Part:
        memory = pieces[0] if len(pieces) == 1 else _gather(pieces)
        if not (memory.on_gpu and self._transport.config.checksum):  # the CPU computes checksums
            with suppress(NeedsStagingError):
                return self._send(request, memory)
        with memory.staging() as host:
            host.copy_from(memory)
            return self._send(request, host)

    def _send(self, request: Request, memory: Memory) -> _Part:
        headers, crc = {"x-amz-objstore-etag": "fast"}, None
        headers.update(self._transport.config.encryption.access_headers)
        if self._transport.config.checksum:
            crc = checksum(memory.view)
            headers[f"x-amz-checksum-{ALGORITHM.lower()}"] = crc

        def receive(response: Response) -> _Part:
            if not response.headers.get("etag"):
                raise ProtocolError(f"{request}: the response has no ETag")
            return _Part(response.headers["etag"], crc, response.repeated)

        send = self._transport.transfer if self._rdma else self._transport.request
        return send(self._job, replace(request, headers=headers, memory=memory), receive)


def _gather(pieces: list[Memory]) -> Memory:
    whole, at = Memory.allocate(sum(piece.size for piece in pieces)), 0
    for piece in pieces:
        whole.slice(at, piece.size).copy_from(piece)
        at += piece.size
    return whole


def _part_list(parts: list[_Part]) -> bytes:
    document = ET.Element("CompleteMultipartUpload")
    for number, stored in enumerate(parts, 1):
        part = ET.SubElement(document, "Part")
        ET.SubElement(part, "PartNumber").text = str(number)
        ET.SubElement(part, "ETag").text = stored.etag
        if stored.crc:
            ET.SubElement(part, f"Checksum{ALGORITHM}").text = stored.crc
    return ET.tostring(document, encoding="unicode").encode()


def _read_completion(response: Response) -> tuple[str, str | None]:
    """Return the object's ETag and version."""
    document = response.read_xml()
    if document.tag == "Error":  # S3 may report a failure after it has sent status 200
        raise NoAnswerError(repr(document.findtext("Message")))
    return xml_field(document, "ETag").strip('"'), response.headers.get("x-amz-version-id")
