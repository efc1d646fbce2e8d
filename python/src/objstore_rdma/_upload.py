"""Stores buffers as one object."""

from __future__ import annotations

import base64
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from xml.etree import ElementTree as ET

from ._config import MIN_PART_BYTES
from ._http import NoAnswerError, Request, Response, xml_field
from ._job import Job
from ._memory import Memory
from ._transport import NeedsStagingError, Transport
from ._types import ObjectInfo, Progress
from .errors import Error, ProtocolError

_MAX_PARTS = 10_000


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
class _Stored:
    etag: str
    version_id: str | None
    crc32: str | None = None


class Upload:
    """One object on its way to the store. It appears whole or not at all."""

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
        # A store without RDMA takes a PUT with a token for an empty object, whereas an empty part
        # harms nothing. And only CompleteMultipartUpload can be repeated after a lost answer
        # without failing its own condition.
        may_ignore_token = (
            self._rdma and self._transport.rails and not self._transport.store_knows_tokens
        )
        if len(self._parts) == 1 and not conditions and not may_ignore_token:
            stored = self._put(Request("PUT", self._path, commits=True), self._parts[0])
        else:
            stored = self._put_parts(conditions)
        return ObjectInfo(key, self._size, stored.etag, stored.version_id)

    def _put_parts(self, conditions: dict[str, str]) -> _Stored:
        transport, path = self._transport, self._path
        headers = {"x-amz-checksum-algorithm": "CRC32"} if transport.config.checksum else {}
        created = transport.request(
            self._job, Request("POST", path, {"uploads": ""}, headers), Response.read_xml
        )
        upload = {"uploadId": xml_field(created, "UploadId")}
        try:
            stored = self._job.run(
                [
                    partial(
                        self._put,
                        Request("PUT", path, {"partNumber": str(number), **upload}),
                        pieces,
                    )
                    for number, pieces in enumerate(self._parts, 1)
                ]
            )
            complete = Request("POST", path, upload, conditions, _part_list(stored), commits=True)
            return transport.request(self._job, complete, _read_completion)
        except BaseException:
            with suppress(Error):  # the first error is the one to report
                transport.request(
                    Job(), Request("DELETE", path, upload), Response.read_document, retry_seconds=0
                )
            raise

    def _put(self, request: Request, pieces: list[Memory]) -> _Stored:
        memory = pieces[0] if len(pieces) == 1 else _gather(pieces)
        if not (memory.on_gpu and self._transport.config.checksum):  # the CPU computes checksums
            with suppress(NeedsStagingError):
                return self._send(request, memory)
        with memory.staging() as host:
            host.copy_from(memory)
            return self._send(request, host)

    def _send(self, request: Request, memory: Memory) -> _Stored:
        headers, crc32 = {"x-amz-objstore-etag": "fast"}, None
        if self._transport.config.checksum:
            crc32 = base64.b64encode(zlib.crc32(memory.view).to_bytes(4, "big")).decode()
            headers["x-amz-checksum-crc32"] = crc32

        def receive(response: Response) -> _Stored:
            if not response.headers.get("etag"):
                raise ProtocolError(f"{request}: the response has no ETag")
            return _Stored(
                response.headers["etag"].strip('"'), response.headers.get("x-amz-version-id"), crc32
            )

        send: Callable[[Job, Request, Callable[[Response], _Stored]], _Stored]
        send = self._transport.transfer if self._rdma else self._transport.request
        stored = send(self._job, replace(request, headers=headers, memory=memory), receive)
        self._job.advance(memory.size)
        return stored


def _gather(pieces: list[Memory]) -> Memory:
    whole, at = Memory.allocate(sum(piece.size for piece in pieces)), 0
    for piece in pieces:
        whole.slice(at, piece.size).copy_from(piece)
        at += piece.size
    return whole


def _part_list(parts: list[_Stored]) -> bytes:
    document = ET.Element("CompleteMultipartUpload")
    for number, stored in enumerate(parts, 1):
        part = ET.SubElement(document, "Part")
        ET.SubElement(part, "PartNumber").text = str(number)
        ET.SubElement(part, "ETag").text = f'"{stored.etag}"'
        if stored.crc32:
            ET.SubElement(part, "ChecksumCRC32").text = stored.crc32
    return ET.tostring(document, encoding="unicode").encode()


def _read_completion(response: Response) -> _Stored:
    document = response.read_xml()
    if document.tag == "Error":  # S3 may report a failure after it has sent status 200
        raise NoAnswerError(repr(document.findtext("Message")))
    return _Stored(xml_field(document, "ETag").strip('"'), response.headers.get("x-amz-version-id"))
