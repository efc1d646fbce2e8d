"""The Client: its arguments, its life across processes, and its public calls."""

from __future__ import annotations

import os
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TypeVar
from urllib.parse import unquote_plus

from botocore.credentials import Credentials, RefreshableCredentials

from . import _environment, _stats
from ._buffers.memory import Memory, synchronize_all
from ._config import (
    MAX_PART_BYTES,
    MIN_PART_BYTES,
    Config,
    CredentialSource,
    TransportName,
    check_encryption,
    check_integer,
    parse_endpoints,
    parse_transport,
)
from ._encryption import Encryption
from ._net import endpoints as _endpoints
from ._net.http import Request, Response, bucket_path, object_path, parse_number, xml_field
from ._net.process import ProcessLocal
from ._net.transport import Transport
from ._net.write_id import NoWriteIDError
from ._stream import UploadStream
from ._threads import handover
from ._threads.job import Job
from ._transfer import batch_plan, put_many
from ._transfer.download import Download
from ._transfer.object_headers import ObjectHeaders
from ._transfer.part_writer import PartWriter
from ._transfer.upload import Upload
from ._types import BatchEntry, BatchResult, ObjectInfo, Progress, Stats
from .errors import MemlockError, ProtocolError, RDMAUnavailableError, S3Error

_T = TypeVar("_T")


class Client:
    """Moves contiguous buffers, arrays and tensors to and from an objstore cluster.

    A Client is safe for concurrent use, can be pickled, and works after a fork: each process opens
    its own adapters and connections on first use. When a call has ended, with or without an error,
    no node accesses its buffers any more. After a failed read their contents are undefined.
    Signal handlers and finalizers may use it, even if they interrupt one of its calls.

    Args:
        endpoints: Node URLs, as a list or separated by commas. Every address of a name is used.
            The default is OBJSTORE_ENDPOINTS, or else the S3 endpoint that botocore would use.
            If they, or these two, lead to different clusters, calls raise ClusterMismatchError.
        require_rdma: Raise RDMAUnavailableError instead of falling back to HTTP.
            OBJSTORE_RDMA=require makes this the default.
        transport: "auto" prefers DC to RC. "http" opens no adapter and gives no warning.
            OBJSTORE_RDMA=off makes that the default.
        devices: The ports to use, each as "mlx5_0", "mlx5_0:2" or an IP address.
            The default is OBJSTORE_DEVICES, or else all that reach a node.
        threads: The most requests that one call has in flight.
        part_size: Bytes per request, from 5 MiB to 1 GiB.
        timeout: Seconds to wait for an answer, and to retry after a request's first failure.
            To limit a whole call, use objstore_rdma.deadline.
        checksum: Send a CRC with uploads. This takes GPU data through host memory.
        encryption: An Encryption for all calls. The default is the bucket's.
        credentials: botocore credentials, (access key, secret key[, session token]), or a function
            that returns TemporaryCredentials. That is called five minutes before they expire and
            after a refusal, on any thread, one call at a time. By default botocore finds them.
            A web identity token goes to AWS_ENDPOINT_URL_STS, or else to `endpoints`.
        profile: A profile in the AWS configuration files.
        region: The default is AWS_REGION, then botocore's, then us-east-1.
        ca_bundle: A PEM file of trusted CAs. The default is AWS_CA_BUNDLE, then the system's.
        dc_key: The nodes' OBJ_S3_RDMA_DC_KEY.
        traffic_class: The RoCE traffic class of this host's packets.
            The default is OBJSTORE_TRAFFIC_CLASS, then the nodes', then this host's lossless one.
        service_level: Their service level. The default is OBJSTORE_SERVICE_LEVEL, and so on.
        pkey: The InfiniBand partition.
        strict_ordering: Register memory without relaxed PCIe ordering, which is much faster on
            some hosts. By default it is used if the nodes can prove that their writes arrived.
        verify_store: Send RDMA tokens only on connections that have shown that they lead to
            objstore, and fall back to HTTP otherwise. This costs one request for each connection.
    """

    @_environment.supplies_defaults
    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        require_rdma: bool = False,
        transport: TransportName = "auto",
        devices: str | Iterable[str] = (),
        threads: int = 16,
        part_size: int = 64 << 20,
        timeout: int = 60,
        checksum: bool = True,
        encryption: Encryption | None = None,
        credentials: CredentialSource | tuple[str, str] | tuple[str, str, str] | None = None,
        profile: str | None = None,
        region: str | None = None,
        ca_bundle: str | os.PathLike[str] | None = None,
        dc_key: int = 0xFFEEDDCC,
        traffic_class: int | None = None,
        service_level: int | None = None,
        pkey: int | None = None,
        strict_ordering: bool = False,
        verify_store: bool = False,
    ) -> None:
        transport = parse_transport(transport)
        if require_rdma and transport == "http":
            raise ValueError('require_rdma contradicts transport="http"; drop one of them')
        if isinstance(credentials, (tuple, list)):
            credentials = Credentials(*credentials)
        if not isinstance(credentials, (Credentials, type(None))) and not callable(credentials):
            raise TypeError(
                "credentials must be (access key, secret key), a session's get_credentials(), "
                "or a function that returns TemporaryCredentials"
            )
        nodes = (
            _endpoints.find(profile).parse() if endpoints is None else parse_endpoints(endpoints)
        )
        self.__setstate__(
            Config(
                endpoints=nodes,
                require_rdma=require_rdma,
                transport=transport,
                devices=_environment.split_list(devices),
                threads=check_integer("threads", threads, 1, 1024),
                part_size=check_integer("part_size", part_size, MIN_PART_BYTES, MAX_PART_BYTES),
                timeout=check_integer("timeout", timeout, 10, 86400),
                checksum=checksum,
                encryption=check_encryption(encryption, nodes),
                credentials=credentials,
                profile=profile,
                region=region or os.environ.get("AWS_REGION"),
                ca_bundle=None if ca_bundle is None else os.fspath(ca_bundle),
                dc_key=dc_key,
                traffic_class=traffic_class,
                service_level=service_level,
                pkey=pkey,
                strict_ordering=strict_ordering,
                verify_store=verify_store,
                memlock_fallback=_environment.rdma_mode() != "off" and not require_rdma,
                gpu=_environment.gpu_mode(),
                cluster_url=_endpoints.unlisted_url(profile, nodes) if endpoints is None else None,
            )
        )

    def put_from(
        self,
        bucket: str,
        key: str,
        source: object,
        *,
        overwrite: bool = True,
        if_match: str | None = None,
        headers: Mapping[str, str] | None = None,
        progress: Progress | None = None,
    ) -> ObjectInfo:
        """Store a buffer, or a list of buffers one after another, as one object.

        Do not change the buffers during the call. PreconditionError means that an object exists
        although `overwrite` is false, or that its ETag is not `if_match`.

        `headers` describe the object, as Content-Type, x-amz-meta-NAME and x-amz-tagging do.
        Headers that choose an encryption replace the client's `encryption`.
        """
        checked = ObjectHeaders.of(self._config, headers, overwrite=overwrite, if_match=if_match)
        sources = _sources(source)
        synchronize_all(sources)
        upload = Upload(bucket, key, sources, checked, rdma=True)
        return self._call(partial(upload.run, progress=progress))

    def put_many(
        self,
        bucket: str,
        items: Mapping[str, object] | Iterable[tuple[str, object]],
        *,
        overwrite: bool = True,
        headers: Mapping[str, str] | None = None,
    ) -> list[BatchResult]:
        """Store each (key, source) as put_from does, and return a result for each, in order.

        Each item succeeds or fails on its own: test `result.ok`. Status 503 means that the write
        may still take effect, unless the code is NotAttempted. Bad items and repeated keys raise
        an error before anything is written. A failure of the client itself, such as
        CredentialsError, ends the call, and some items may have been stored by then.
        """
        checked = ObjectHeaders.of(self._config, headers, overwrite=overwrite)
        sources = {key: _sources(source) for key, source in put_many.check_items(items).items()}
        synchronize_all([memory for pieces in sources.values() for memory in pieces])
        uploads = [Upload(bucket, key, sources[key], checked, rdma=True) for key in sources]
        return self._call(partial(put_many.put_many, uploads=uploads))

    def open_upload(
        self,
        bucket: str,
        key: str,
        *,
        overwrite: bool = True,
        if_match: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> UploadStream:
        """Start an object of unknown size. The conditions, as in put_from, apply at the commit.

        The stream buffers at most 384 MiB, or two parts if that is more. Until it is closed, it
        counts as a running call.
        """
        checked = ObjectHeaders.of(self._config, headers, overwrite=overwrite, if_match=if_match)
        return UploadStream(PartWriter(self._open(), bucket, key, checked), key)

    def get_into(
        self,
        bucket: str,
        key: str,
        buffer: object,
        offset: int | None = None,
        *,
        version: ObjectInfo | None = None,
        progress: Progress | None = None,
    ) -> ObjectInfo:
        """Fill the buffer from byte `offset` of an object. Without one, their sizes must be equal.

        `version`, as returned by an earlier call, reads that version. It saves a HEAD request, or
        for a small buffer a copy. A wrong size leaves the buffer untouched.
        """
        (memory,) = _memories([buffer], writable=True)
        start = 0 if offset is None else check_integer("offset", offset)
        read = partial(Download.read_ranges, ranges=[(start, memory)], progress=progress)
        return self._download(bucket, key, version, partial(read, whole=offset is None))

    def get_ranges(
        self,
        bucket: str,
        key: str,
        ranges: Iterable[tuple[int, object]],
        *,
        version: ObjectInfo | None = None,
        progress: Progress | None = None,
    ) -> ObjectInfo:
        """Fill each (offset, buffer) from one version of an object. No other byte is read."""
        ranges = list(ranges)
        offsets = [check_integer("offset", offset) for offset, _ in ranges]
        memories = _memories([buffer for _, buffer in ranges], writable=True)
        checked = list(zip(offsets, memories, strict=True))
        read = partial(Download.read_ranges, ranges=checked, progress=progress, whole=False)
        return self._download(bucket, key, version, read)

    def get_batch(
        self, bucket: str, entries: Iterable[str | BatchEntry], buffer: object
    ) -> list[BatchResult]:
        """Read many objects or ranges into one buffer, and return a result for each.

        Destinations that overlap or do not fit raise ValueError before anything is written.
        """
        checked = batch_plan.check_entries(entries)
        (memory,) = _memories([buffer], writable=True)
        return self._call(
            lambda transport: batch_plan.get_batch(transport, bucket, checked, memory)
        )

    def head_batch(self, bucket: str, keys: Iterable[str | BatchEntry]) -> list[BatchResult]:
        """Look up many objects without reading them."""
        checked = batch_plan.check_entries(keys)
        return self._call(lambda transport: batch_plan.head_batch(transport, bucket, checked))

    def exists(self, bucket: str, keys: Iterable[str]) -> list[bool]:
        """Report which keys exist. If that is unknown or forbidden for a key, raise its error."""
        results = self.head_batch(bucket, keys)
        for result in results:
            if result.status != HTTPStatus.NOT_FOUND:
                result.check()
        return [result.ok for result in results]

    @contextmanager
    def register(self, buffer: object) -> Iterator[None]:
        """Keep a writable buffer registered during a `with` block, for all transfers within it.

        Otherwise each request registers the bytes that it moves. Do not resize or free the
        buffer's storage during the block.

        The buffer is registered in slices, so that a failed request revokes only a small part.
        Concurrent requests within one slice get extra keys, which are saved for reuse. Those count
        against `ulimit -l` again, and are given up at the limit.
        """
        with handover.holding(self._keep(Memory.of(buffer, writable=True))):
            yield

    @contextmanager
    def _keep(self, memory: Memory) -> Iterator[None]:
        with self._open() as transport, ExitStack() as stack:
            try:
                stack.enter_context(
                    transport.registry.keep(memory, transport.rails_to_keep(memory))
                )
            except (RDMAUnavailableError, MemlockError) as error:
                transport.fall_back(error, "not keeping the buffer registered")
            yield

    def head(self, bucket: str, key: str) -> ObjectInfo:
        """Describe an object's current version."""
        return self._download(bucket, key, None, Download.head)

    def get_bytes(
        self,
        bucket: str,
        key: str,
        offset: int = 0,
        length: int | None = None,
        *,
        version: ObjectInfo | None = None,
    ) -> bytes:
        """Return at most `length` bytes from `offset`. This is for small data, and uses HTTP."""
        offset = check_integer("offset", offset)
        length = None if length is None else check_integer("length", length)
        return self._download(bucket, key, version, lambda reads: reads.read_bytes(offset, length))

    def put_bytes(
        self,
        bucket: str,
        key: str,
        data: bytes | bytearray | memoryview,
        *,
        overwrite: bool = True,
        if_match: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> ObjectInfo:
        """Do as put_from. This is for small data, and uses HTTP."""
        checked = ObjectHeaders.of(self._config, headers, overwrite=overwrite, if_match=if_match)
        upload = Upload(bucket, key, _memories([data], writable=False), checked, rdma=False)
        return self._call(upload.run)

    def list_objects(self, bucket: str, prefix: str = "") -> Iterator[ObjectInfo]:
        """Yield the objects whose keys start with the prefix, in the order of their keys."""
        query = {"list-type": "2", "encoding-type": "url", "prefix": prefix}
        while True:
            page = self._request(Request("GET", bucket_path(bucket), query), Response.read_xml)
            for item in page.iterfind("{*}Contents"):
                size = parse_number("Size", xml_field(item, "Size"))
                yield ObjectInfo(
                    unquote_plus(xml_field(item, "Key")), size, xml_field(item, "ETag").strip('"')
                )
            if xml_field(page, "IsTruncated") == "false":
                return
            token = xml_field(page, "NextContinuationToken")
            if token == query.get("continuation-token"):
                raise ProtocolError("the listing does not advance")
            query["continuation-token"] = token

    def delete(self, bucket: str, key: str) -> None:
        """Delete an object, if it exists.

        On a store without write IDs, this is not retried once its outcome is unknown.
        """
        request = Request("DELETE", object_path(bucket, key), commits=True)
        with suppress(NoWriteIDError):
            repeatable = replace(request, write_id=self._call(Transport.new_write_id))
            self._request(repeatable, Response.read_document)
            return
        self._request(request, Response.read_document)

    def create_bucket(self, bucket: str) -> None:
        """Create a bucket, unless it exists."""
        try:
            self._request(Request("PUT", bucket_path(bucket), commits=True), Response.read_document)
        except S3Error as error:
            if error.code != "BucketAlreadyOwnedByYou":
                raise

    def stats(self) -> Stats:
        """Return the bytes that each transport and GPU path has carried, retries and fallbacks."""
        return _stats.total(transport.counters.counts for transport in self._local.transports())

    def close(self) -> None:
        """Refuse new calls, and release adapters and connections once running calls have ended."""
        self._local.close()

    def _open(self) -> AbstractContextManager[Transport]:
        """Lend the transport. Only code below `handover.entry` may use it."""
        return self._local.use(self._config)

    @handover.entry
    def _call(self, work: Callable[[Transport], _T]) -> _T:
        with self._open() as transport:
            return work(transport)

    def _request(self, request: Request, receive: Callable[[Response], _T]) -> _T:
        return self._call(lambda transport: transport.request(Job(), request, receive))

    def _download(
        self, bucket: str, key: str, version: ObjectInfo | None, read: Callable[[Download], _T]
    ) -> _T:
        return self._call(lambda transport: read(Download(transport, bucket, key, version)))

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __getstate__(self) -> Config:
        if isinstance(self._config.credentials, RefreshableCredentials):
            raise TypeError(
                "refreshable credentials cannot be passed to another process; "
                "omit `credentials` or use `profile`, so that each process finds its own"
            )
        return self._config

    def __setstate__(self, config: Config) -> None:
        self._config = config
        self._local = ProcessLocal()
        # Not at exit, when a background save may still run. The stubs lack this property.
        weakref.finalize(self, self._local.close).atexit = False  # type: ignore[misc]

    def __repr__(self) -> str:
        return f"Client({[str(endpoint) for endpoint in self._config.endpoints]})"


def _sources(source: object) -> list[Memory]:
    """Return the pieces of one object. The caller must synchronize them."""
    buffers = source if isinstance(source, (list, tuple)) else [source]
    return [Memory.of(buffer, writable=False) for buffer in buffers]


def _memories(buffers: Iterable[object], *, writable: bool) -> list[Memory]:
    memories = [Memory.of(buffer, writable=writable) for buffer in buffers]
    synchronize_all(memories)
    return memories
