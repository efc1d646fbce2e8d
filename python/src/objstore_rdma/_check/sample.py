"""Chooses what to transfer, without changing or leaving anything.

Downloads read the start of an existing object. Uploads send parts of a multipart upload that is
never completed, so versioning and Object Lock do not apply. Only if the user names a folder without
a suitable object does the check store one. It first makes sure that it can remove what it creates.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from typing import NamedTuple
from urllib.parse import unquote_plus

from .._checksum import ALGORITHM
from .._deadline import deadline
from .._download import Download
from .._http import Request, Response, bucket_path, object_path, parse_xml, xml_field
from .._job import Job
from .._memory import Memory
from .._object_headers import ObjectHeaders
from .._transport import Transport
from .._types import ObjectInfo
from .._upload import Upload
from ..errors import Error, NotFoundError, S3Error
from .report import Finding, Report

SAMPLE_BYTES = 256 << 10
_PACKET_BYTES = 4096  # only a longer transfer reveals unequal MTUs
_MAX_BUCKETS = 8
_MAX_OBJECTS = 3
_NAME_AN_OBJECT = "pass s3://BUCKET/KEY of an object of more than 4 KiB that you may read"


class Target(NamedTuple):
    bucket: str
    path: str  # a key or a folder


@dataclass(frozen=True)
class Sample:
    """An object, and its first bytes as HTTP delivers them."""

    bucket: str
    info: ObjectInfo
    data: bytes


class Sampler:
    """Prepares the transfers over HTTP. `cleanup` removes what that creates."""

    def __init__(
        self, report: Report, transport: Transport, seconds: float, cleanup: ExitStack
    ) -> None:
        self._report = report
        self._transport = transport
        self._seconds = seconds
        self._cleanup = cleanup

    def list_buckets(self) -> list[str]:
        """Return the visible buckets. This raises if the credentials are wrong."""
        with _unless_denied():
            listing = parse_xml(self._send(Request("GET", "/")))
            return [xml_field(bucket, "Name") for bucket in listing.iterfind("*/{*}Bucket")]
        return []

    def prepare(
        self, target: Target | None, buckets: list[str]
    ) -> tuple[Sample | None, Request | None]:
        """Return what to download, and the request that uploads a part."""
        upload = None
        if target is None:
            sample = self._search_buckets(buckets)
        elif (sample := self._read(*target)) is None:
            folder = target.path.removesuffix("/") + "/" if target.path else ""
            key = f"{folder}.objstore-check-{secrets.token_hex(16)}"
            sample = self._search(target.bucket, folder)
            upload = self._start_upload(target.bucket, key)
            if upload and sample is None:
                sample = self._store(target.bucket, key)
        if sample:
            message = f"reading {len(sample.data)} bytes of s3://{sample.bucket}/{sample.info.key}"
            self._report.add(Finding("ok", "sample", message))
        if sample is None or len(sample.data) <= _PACKET_BYTES:
            message = "found no object that can prove downloads"
            self._report.add(Finding("unknown", "sample", message, _NAME_AN_OBJECT))
        if upload is None:
            fix = "pass s3://BUCKET/FOLDER/ in which you may start and abort uploads"
            self._report.add(Finding("warning", "sample", "uploads are not tested", fix))
        return sample, upload

    def _search_buckets(self, buckets: list[str]) -> Sample | None:
        for bucket in buckets[:_MAX_BUCKETS]:
            with suppress(NotFoundError):
                if sample := self._search(bucket, ""):
                    return sample
        return None

    def _search(self, bucket: str, folder: str) -> Sample | None:
        query = {"list-type": "2", "encoding-type": "url", "prefix": folder}
        keys = []
        with _unless_denied():
            page = parse_xml(self._send(Request("GET", bucket_path(bucket), query)))
            keys = [
                unquote_plus(xml_field(item, "Key"))
                for item in page.iterfind("{*}Contents")
                if int(xml_field(item, "Size")) > _PACKET_BYTES
            ]
        # The check of another host is about to delete its own object.
        keys = [key for key in keys if ".objstore-check-" not in key][:_MAX_OBJECTS]
        return next(filter(None, (self._read(bucket, key) for key in keys)), None)

    def _read(self, bucket: str, key: str) -> Sample | None:
        if key:
            with suppress(S3Error), deadline(self._seconds):
                download = Download(self._transport, bucket, key, None)
                if (info := download.head()).size:
                    return Sample(bucket, info, download.read_bytes(0, SAMPLE_BYTES))
        return None

    def _start_upload(self, bucket: str, key: str) -> Request | None:
        path, headers = object_path(bucket, key), {"x-amz-checksum-algorithm": ALGORITHM}
        with _unless_denied():
            with suppress(NotFoundError):  # so aborting is allowed
                self._send(Request("DELETE", path, {"uploadId": "none"}))
            created = parse_xml(self._send(Request("POST", path, {"uploads": ""}, headers)))
            upload = Request("PUT", path, {"uploadId": xml_field(created, "UploadId")})
            self._cleanup.callback(self._remove, upload, "abort the multipart upload of")
            return upload
        return None

    def _store(self, bucket: str, key: str) -> Sample | None:
        with _unless_denied():
            versioning = self._send(Request("GET", bucket_path(bucket), {"versioning": ""}))
            if parse_xml(versioning).findtext("{*}Status"):  # a version might be locked
                return None
            delete = Request("DELETE", object_path(bucket, key))
            self._send(delete)  # so deleting is allowed
            self._cleanup.callback(self._remove, delete, "delete")
            data = Memory.of(os.urandom(SAMPLE_BYTES), writable=False)
            headers = ObjectHeaders.of(self._transport.config, None, overwrite=False)
            with deadline(self._seconds):
                Upload(bucket, key, [data], headers, rdma=False).run(self._transport)
            return self._read(bucket, key)
        return None

    def _remove(self, request: Request, action: str) -> None:
        try:
            with suppress(NotFoundError):
                self._send(replace(request, method="DELETE"))
        except Error as error:
            fix = f"{action} s3:/{request.path}"
            self._report.add(Finding("failed", "cleanup", str(error), fix))

    def _send(self, request: Request) -> bytes:
        with deadline(self._seconds):
            return self._transport.request(Job(), request, Response.read_document)


@contextmanager
def _unless_denied() -> Iterator[None]:
    try:
        yield
    except S3Error as error:
        if error.code != "AccessDenied":
            raise
