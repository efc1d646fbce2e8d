"""The requests of a multipart upload."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from urllib.parse import quote
from xml.etree import ElementTree as ET

from .. import _deadline
from .._buffers.memory import Memory
from .._net.http import NoAnswerError, Request, Response, xml_field
from .._net.transport import Transport
from .._threads import handover
from .._threads.job import Job
from ..errors import Error, S3Error
from .checksum import ALGORITHM
from .object_headers import ObjectHeaders
from .put import Stored, put

MAX_PARTS = 10_000
_ABORT_SECONDS = 3  # the process may be waiting to exit
_MAX_RUNNING_ABORTS = 256

_running_aborts: set[Multipart] = set()
os.register_at_fork(after_in_child=_running_aborts.clear)


class Multipart:
    """An upload that has been started. Parts are numbered from 1, and may be sent concurrently.

    Every step is safe to repeat on any store: parts are invisible, and a repeated completion
    changes nothing.
    """

    def __init__(self, transport: Transport, job: Job, path: str, headers: ObjectHeaders) -> None:
        self._transport = transport
        self._job = job
        self._path = path
        self._headers = headers
        self._parts: dict[int, Stored] = {}
        algorithm = {"x-amz-checksum-algorithm": ALGORITHM} if headers.checksum else {}
        create = Request("POST", path, {"uploads": ""}, {**headers.create, **algorithm})
        created = transport.request(job, create, Response.read_xml)
        self._query = {"uploadId": xml_field(created, "UploadId")}

    def put_part(self, number: int, pieces: Sequence[Memory], *, rdma: bool) -> None:
        query = {"partNumber": str(number), **self._query}
        request = Request("PUT", self._path, query, self._headers.part)
        self._parts[number] = put(
            self._transport, self._job, request, pieces, rdma=rdma, with_crc=self._headers.checksum
        )

    def copy_part(self, number: int, etag: str, offset: int, size: int) -> None:
        """Fill a part from the object that this upload will replace, if it still has the ETag."""
        headers = {
            **self._headers.part,
            "x-amz-copy-source": quote(self._path),
            "x-amz-copy-source-if-match": f'"{etag}"',
            "x-amz-copy-source-range": f"bytes={offset}-{offset + size - 1}",
            "x-amz-objstore-etag": "fast",
        }
        for name, value in self._headers.part.items():
            if "-customer-" in name:  # the source has the same customer key
                headers[name.replace("x-amz-", "x-amz-copy-source-")] = value

        def receive(response: Response) -> Stored:
            result = _read_result(response)
            crc = xml_field(result, f"Checksum{ALGORITHM}") if self._headers.checksum else None
            return Stored(xml_field(result, "ETag"), None, crc, response.repeated)

        request = Request("PUT", self._path, {"partNumber": str(number), **self._query}, headers)
        self._parts[number] = self._transport.request(self._job, request, receive)

    def look_up_part(self, number: int) -> None:
        """Adopt the part's current ETag. All attempts at a part carry the same bytes."""
        query = {"part-number-marker": str(number - 1), "max-parts": "1", **self._query}
        request = Request("GET", self._path, query, self._headers.part)
        listing = self._transport.request(self._job, request, Response.read_xml)
        for part in listing.iterfind("{*}Part"):
            if xml_field(part, "PartNumber") == str(number):
                self._parts[number] = replace(self._parts[number], etag=xml_field(part, "ETag"))

    def complete(self, refresh: Callable[[int], None]) -> tuple[str, str | None]:
        """Return the object's ETag and version.

        An unanswered attempt that arrives late gives its part another ETag. In that case `refresh`
        is called for each repeated part, to put it again or look it up.
        """
        try:
            return self._complete()
        except S3Error as error:
            if error.code != "InvalidPart":
                raise
        for number in [number for number, part in self._parts.items() if part.repeated]:
            refresh(number)
        return self._complete()

    def _complete(self) -> tuple[str, str | None]:
        document = ET.Element("CompleteMultipartUpload")
        for number in range(1, len(self._parts) + 1):
            stored, part = self._parts[number], ET.SubElement(document, "Part")
            ET.SubElement(part, "PartNumber").text = str(number)
            ET.SubElement(part, "ETag").text = stored.etag
            if stored.crc:
                ET.SubElement(part, f"Checksum{ALGORITHM}").text = stored.crc
        body = ET.tostring(document, encoding="unicode").encode()
        request = Request("POST", self._path, self._query, self._headers.commit, body, commits=True)
        return self._transport.request(self._job, request, _read_completion)

    def abort(self) -> None:
        """Try briefly to delete the parts. The error that led here is the one to report.

        Another thread does it, so that a hung node delays neither Ctrl-C nor a deadline.
        """
        ended = threading.Event()
        if len(_running_aborts) < _MAX_RUNNING_ABORTS:
            _running_aborts.add(self)
            handover.detach(partial(self._abort, ended), daemon=False)
            if not min(self._job.deadline, _deadline.current.get()).is_set:
                ended.wait(_ABORT_SECONDS / 3)

    def _abort(self, ended: threading.Event) -> None:
        headers = self._headers.common
        request = Request("DELETE", self._path, self._query, headers, timeout=_ABORT_SECONDS)
        try:
            with suppress(Error):
                self._transport.request(Job(), request, Response.read_document)
        finally:
            _running_aborts.discard(self)
            ended.set()


def _read_result(response: Response) -> ET.Element:
    document = response.read_xml()
    if document.tag == "Error":  # S3 may report a failure after it has sent status 200
        raise NoAnswerError(repr(document.findtext("Message")))
    return document


def _read_completion(response: Response) -> tuple[str, str | None]:
    etag = xml_field(_read_result(response), "ETag")
    return etag.strip('"'), response.headers.get("x-amz-version-id")
