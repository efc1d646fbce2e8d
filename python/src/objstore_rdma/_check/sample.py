"""Chooses what to transfer, without changing or leaving anything.

Downloads read the start of an existing object. Uploads send parts of a multipart upload that is
never completed, so versioning and Object Lock do not apply. Only if the user names an empty folder
does the check store an object: among others, a running job could take it for one of its samples.
It first makes sure that it can remove what it creates.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from typing import NamedTuple
from urllib.parse import unquote_plus

from .._buffers.memory import Memory
from .._deadline import deadline
from .._net.http import Request, Response, bucket_path, object_path, parse_xml, xml_field
from .._net.transport import Transport
from .._threads.job import Job
from .._transfer.checksum import ALGORITHM
from .._transfer.download import Download
from .._transfer.object_headers import ObjectHeaders
from .._transfer.upload import Upload
from .._types import ObjectInfo
from ..errors import Error, NotFoundError, S3Error
from .report import Finding, Report

SAMPLE_BYTES = 256 << 10
PART_BYTES = 64 << 20  # what a client moves in one request, by default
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
    """Prepares the transfers over HTTP. `cleanup` removes what that creates.

    The sample has at most `size` bytes.
    """

    def __init__(
        self, report: Report, transport: Transport, size: int, seconds: float, cleanup: ExitStack
    ) -> None:
        self._report = report
        self._transport = transport
        self._size = size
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
        elif self._is_object(target):
            sample = self._read(*target)
        else:
            folder = target.path.removesuffix("/") + "/" if target.path else ""
            key = f"{folder}.objstore-check-{secrets.token_hex(16)}"
            sizes = self._list(target.bucket, folder)
            sample = self._choose(target.bucket, sizes)
            upload = self._start_upload(target.bucket, key)
            if upload and sizes == {}:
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
                if sample := self._choose(bucket, self._list(bucket, "")):
                    return sample
        return None

    def _is_object(self, target: Target) -> bool:
        if target.path and not target.path.endswith("/"):
            with suppress(NotFoundError), deadline(self._seconds):
                Download(self._transport, target.bucket, target.path, None).head()
                return True
        return False

    def _list(self, bucket: str, folder: str) -> dict[str, int] | None:
        """Return the sizes of the first objects, or None if listing is forbidden."""
        query = {"list-type": "2", "encoding-type": "url", "prefix": folder}
        with _unless_denied():
            page = parse_xml(self._send(Request("GET", bucket_path(bucket), query)))
            return {
                key: int(xml_field(item, "Size"))
                for item in page.iterfind("{*}Contents")
                # The check of another host is about to delete its own object.
                if ".objstore-check-" not in (key := unquote_plus(xml_field(item, "Key")))
            }
        return None

    def _choose(self, bucket: str, sizes: dict[str, int] | None) -> Sample | None:
        usable = {k: min(n, self._size) for k, n in (sizes or {}).items() if n > _PACKET_BYTES}
        for key in sorted(usable, key=lambda key: -usable[key])[:_MAX_OBJECTS]:
            with suppress(S3Error):  # it may be forbidden, or need a customer key
                return self._read(bucket, key)
        return None

    def _read(self, bucket: str, key: str) -> Sample | None:
        with deadline(self._seconds):
            download = Download(self._transport, bucket, key, None)
            info = download.head()
            return Sample(bucket, info, download.read_bytes(0, self._size)) if info.size else None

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
            data = Memory.of(os.urandom(self._size), writable=False)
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
