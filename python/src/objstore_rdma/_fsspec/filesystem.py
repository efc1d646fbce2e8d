"""The file system for s3:// URLs. It decides whether the Client or s3fs moves each call's data."""

from __future__ import annotations

import asyncio
import io
import logging
import mimetypes
import os
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, cast

from fsspec import asyn
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression
from s3fs.core import key_acls

from .._threads import handover
from .._transfer.batch import MAX_ENTRIES
from .._transfer.spool import Sink, Spool
from .._types import BatchEntry, ObjectInfo
from ..client import Client
from ..errors import FallbackWarning, RDMAUnavailableError
from . import transfers
from .clients import client_factory
from .downloads import download, sharing_requests
from .listings import FreshListingFileSystem
from .options import ATTRIBUTES, UnsupportedError, translate
from .readahead import DIRECT_BYTES
from .reader import AdaptiveReader, AsyncReader, Reader
from .sinks import ClientSink, S3fsSink
from .threads import hand_over_methods, in_thread, interruptible, is_on_loop
from .transfers import Location
from .writer import CompressedWriter, TextWriter, Writer, outlive

_GET, _PUT = "GetObject", "PutObject"
_MAX_CALLS = 16  # reads at once, and as many writes
_MAX_LOCAL_FILES = 4  # each has a buffer
_BATCH_BYTES = 32 << 20
_WRITES = ("wb", "ab", "xb")
_TEXT_OPTIONS = ("encoding", "errors", "newline")


class _Limits:
    def __init__(self) -> None:
        self.reads = asyncio.Semaphore(_MAX_CALLS)
        self.writes = asyncio.Semaphore(_MAX_CALLS)
        self.downloads = asyncio.Semaphore(_MAX_LOCAL_FILES)
        self.uploads = asyncio.Semaphore(_MAX_LOCAL_FILES)


class S3FileSystem(FreshListingFileSystem):
    """s3fs, with RDMA for the data of objstore endpoints. It takes s3fs's arguments.

    The overrides keep the positions of s3fs's parameters. The Client chooses its own `chunksize`
    and `max_concurrency`. Programs compare the class's name with that of s3fs, so it is the same.
    """

    def __init__(self, *args: object, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)
        self._clients: tuple[object, Callable[..., Client]] | None = None  # for s3fs's client
        self._warned: set[str] = set()
        self._limits_by_level: defaultdict[int, _Limits] = defaultdict(_Limits)
        asyn.mirror_sync_methods(self)
        hand_over_methods(self)
        self._sync = interruptible(self, asyn.sync)

    @property
    def _limits(self) -> _Limits:
        """A finalizer must not queue behind the calls that it has interrupted."""
        return self._limits_by_level[handover.level()]

    def _after_fork(self) -> None:
        super()._after_fork()
        self._limits_by_level = defaultdict(_Limits)

    async def _locate(
        self, path: str, operation: str, options: Mapping[str, object]
    ) -> Location | None:
        """Return how the Client reaches the path, or None if s3fs must move its data."""
        bucket, key, _ = self.split_path(path)
        if not key:
            return None
        nodes, required = await self._identify(bucket), self._mode == "require"
        if not nodes.is_objstore:
            if required:
                cause = "access is anonymous" if self.anon else "it is not objstore"
                self._warn(f"s3fs uses HTTP for {self._s3.meta.endpoint_url}, because {cause}")
            return None
        try:
            if self._clients is None or self._clients[0] is not self._s3:
                factory = client_factory(self, nodes.endpoints, require_rdma=required)
                self._clients = self._s3, factory
            options = {**self.s3_additional_kwargs, **self.req_kw, **options}
            headers, encryption = translate(self._s3, operation, options)
        except UnsupportedError as error:
            if required:
                raise RDMAUnavailableError(
                    f"RDMA does not support {error}; remove it, or set OBJSTORE_RDMA=auto", "option"
                ) from None
            self._warn(f"s3fs uses HTTP, because RDMA does not support {error}")
            return None
        return Location(self._clients[1](encryption=encryption), bucket, key, headers)

    def _warn(self, message: str) -> None:
        if message not in self._warned:
            self._warned.add(message)
            warnings.warn(message, FallbackWarning, stacklevel=1)

    async def _locate_version(
        self, path: str, version_id: str | None, options: Mapping[str, object]
    ) -> Location | None:
        location = await self._locate(path, _GET, options)
        version_id = version_id or self.split_path(path)[2]
        if location is None or not version_id:
            return location
        version, _ = await self._head(location, {**options, "VersionId": version_id})
        return replace(location, version=replace(version, version_id=version_id))

    async def _locate_append(self, path: str, options: Mapping[str, object]) -> Location | None:
        location = await self._locate(path, _PUT, options)
        if location is None:
            return None
        try:
            version, attributes = await self._head(location, options)
        except FileNotFoundError:
            return location
        options = {**attributes, **self.s3_additional_kwargs, **options}
        location = await self._locate(path, _PUT, options)
        return None if location is None else replace(location, version=version)

    async def _head(
        self, location: Location, options: Mapping[str, object]
    ) -> tuple[ObjectInfo, dict[str, object]]:
        head = await self._call_s3("head_object", options, Bucket=location.bucket, Key=location.key)
        assert isinstance(head, dict)
        version = ObjectInfo(location.key, head["ContentLength"], head["ETag"].strip('"'))
        return version, {name: head[name] for name in ATTRIBUTES & set(head)}

    def open(
        self,
        path: str,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: object = None,
        compression: str | None = None,
        **kwargs: object,
    ) -> object:
        if "r" in mode:
            return super().open(path, mode, block_size, cache_options, compression, **kwargs)
        text: dict[str, Any] = {name: kwargs.pop(name, None) for name in _TEXT_OPTIONS}
        binary = mode if "b" in mode else mode.replace("t", "") + "b"
        compress = compr[get_compression(self._strip_protocol(path), compression)]
        raw = super().open(path, binary, block_size, cache_options, is_opening=True, **kwargs)
        file = compress(raw, mode=mode[0])
        if not isinstance(raw, Writer):
            return file if "b" in mode else io.TextIOWrapper(file, **text)
        if file is not raw:
            file = CompressedWriter(file, raw)
        if "b" not in mode:
            file = TextWriter(file, **text)
            outlive(file.buffer, file)
        raw.is_opening = False
        return file

    def _open(self, path: str, mode: str = "rb", **options: object) -> object:
        is_opening = bool(options.pop("is_opening", False))
        if options.get("requester_pays"):
            options["RequestPayer"] = "requester"
        if mode == "rb":
            return interruptible(self, self._open_reader)(path, options)
        known = self._nodes is not None and self._nodes.is_objstore
        if mode in _WRITES and (known or self._sync(self.loop, self._may_be_objstore, path)):
            return self._open_writer(path, mode, options, is_opening=is_opening)
        self._sync(self.loop, self._locate, path, _PUT, options)  # for its warning
        return super()._open(path, mode, **options)

    def _open_reader(self, path: str, options: dict[str, object]) -> object:
        pinned, version_id = options.pop("pinned", None), options.get("version_id")
        in_path = self.split_path(path)[2]
        valid = not version_id or (self.version_aware and in_path in (None, version_id))
        location = valid and self._sync(self.loop, self._locate_version, path, version_id, options)
        if not location:
            return super()._open(path, "rb", **options)
        # s3fs opens a listed file without a request. For a small one, our lookup brings the data.
        listed = self._ls_from_cache(self._strip_protocol(path))
        length = cast("int", listed[0]["size"]) if listed else 0
        source = replace(location, version=pinned or location.version).pin(0, length)
        options.pop("size", None)  # it may come from an old listing
        options["block_size"] = options.get("block_size") or self.default_block_size
        options["cache_type"] = options.get("cache_type") or self.default_cache_type
        kind = AdaptiveReader if options["cache_type"] == "readahead" else Reader
        return kind(self, path, source, options)

    def _open_writer(
        self, path: str, mode: str, options: dict[str, object], *, is_opening: bool
    ) -> Writer:
        autocommit = bool(options.pop("autocommit", True))
        defaults = self.s3_additional_kwargs
        if acl := options.get("acl") or defaults.get("ACL") or defaults.get("acl"):
            if acl not in key_acls:
                raise ValueError(f"the ACL is {acl!r}; expected one of {sorted(key_acls)}")
            options["ACL"] = acl
        if mode == "ab":
            location = self._sync(self.loop, self._locate_append, path, options)
        else:
            location = self._sync(self.loop, self._locate, path, _PUT, options)
        sink: Sink[str | None]
        if location is None:
            self.invalidate_cache(path)  # an append must not take the object for absent
            file = super()._open(path, mode, **options)
            sink, start = S3fsSink(file), file.tell()
        else:
            sink = ClientSink(location, mode)
            start = location.version.size if location.version else 0
        spool = Spool(sink, path, None, partial(is_on_loop, self))  # the sink may need that loop
        writer = Writer(self, path, mode, spool, is_opening=is_opening)
        writer.autocommit = autocommit
        writer.loc = start
        return writer

    async def open_async(self, path: str, mode: str = "rb", **kwargs: object) -> object:
        plain = mode == "rb" and not kwargs.get("compression")
        location = await self._locate_version(path, None, kwargs) if plain else None
        if location is None:
            return await super().open_async(path, mode, **kwargs)
        async with self._limits.reads:
            source = await in_thread(location.pin)
        return AsyncReader(AdaptiveReader(self, path, source, {}))

    async def _cat_file(
        self,
        path: str,
        version_id: str | None = None,
        start: int | None = None,
        end: int | None = None,
        *tuning: int | None,
        **kwargs: object,
    ) -> object:
        location = await self._locate_version(path, version_id, kwargs)
        if location is None:
            return await super()._cat_file(path, version_id, start, end, *tuning, **kwargs)
        async with self._limits.reads:
            return await in_thread(partial(transfers.cat, location, start, end))

    async def _cat_ranges(
        self,
        paths: Sequence[str],
        starts: Sequence[int | None] | int | None,
        ends: Sequence[int | None] | int | None,
        max_gap: int | None = None,
        batch_size: int | None = None,
        on_error: str = "return",
        **kwargs: object,
    ) -> object:
        singly = partial(
            super()._cat_ranges, max_gap=max_gap, batch_size=batch_size, on_error=on_error, **kwargs
        )
        starts = list(starts) if isinstance(starts, Iterable) else [starts] * len(paths)
        ends = list(ends) if isinstance(ends, Iterable) else [ends] * len(paths)
        valid = isinstance(paths, list) and len(paths) == len(starts) == len(ends)
        if kwargs or max_gap is not None or not valid:
            return await singly(paths, starts, ends)
        results: dict[int, object] = {}

        async def read(batch: dict[int, BatchEntry]) -> None:
            with suppress(FileNotFoundError, PermissionError):  # each range reports it below
                if location := await self._locate(paths[min(batch)], _GET, {}):
                    async with self._limits.reads:
                        entries = list(batch.values())
                        found = await in_thread(partial(transfers.cat_batch, location, entries))
                    results.update(zip(batch, found, strict=True))

        batches = list(self._plan_batches(zip(paths, starts, ends, strict=True)))
        errors = await asyncio.gather(*map(read, batches), return_exceptions=on_error == "return")
        for batch, error in zip(batches, errors, strict=True):
            if error is not None:
                results.update(dict.fromkeys(batch, error))
        if rest := [i for i in range(len(paths)) if results.get(i) is None]:
            found = await singly(*([column[i] for i in rest] for column in (paths, starts, ends)))
            results.update(zip(rest, found, strict=True))
        return [results[i] for i in range(len(paths))]

    def _plan_batches(
        self, ranges: Iterable[tuple[str, int | None, int | None]]
    ) -> Iterator[dict[int, BatchEntry]]:
        """Group the short ranges of known length by bucket. The keys are their list indexes."""
        pending: dict[str, tuple[dict[int, BatchEntry], int]] = {}
        for index, (path, start, end) in enumerate(ranges):
            bucket, key, version_id = self.split_path(path)
            offset = start or 0
            if not key or end is None or not 0 <= offset < end < offset + DIRECT_BYTES:
                continue
            batch, at = pending.pop(bucket, ({}, 0))
            batch[index] = BatchEntry(key, offset, end - offset, at, version_id)
            if len(batch) == MAX_ENTRIES or at >= _BATCH_BYTES:
                yield batch
            else:
                pending[bucket] = batch, at + end - offset
        yield from (batch for batch, _ in pending.values())

    async def _pipe_file(
        self, path: str, data: object, *tuning: int | None, **kwargs: object
    ) -> object:
        location = await self._locate(path, _PUT, kwargs)
        if location is None:
            return await super()._pipe_file(path, data, *tuning, **kwargs)
        body = data.encode() if isinstance(data, str) else data
        pipe = partial(transfers.pipe, location, body, exclusive=_creates(tuning, kwargs))
        try:
            async with self._limits.writes:
                info = await in_thread(pipe)
        except PermissionError as error:  # Lightning's save swallows this
            logging.getLogger("objstore_rdma").warning("%r was not stored: %s", path, error)
            raise
        finally:
            self.invalidate_cache(path)
        version = {"VersionId": info.version_id} if info.version_id else {}
        return {"ETag": f'"{info.etag}"', **version}

    async def _put_file(
        self,
        lpath: str,
        rpath: str,
        callback: Callback = DEFAULT_CALLBACK,
        *tuning: int | None,
        **kwargs: object,
    ) -> None:
        if guessed := mimetypes.guess_type(lpath)[0]:
            kwargs.setdefault("ContentType", guessed)
        location = None if os.path.isdir(lpath) else await self._locate(rpath, _PUT, kwargs)
        if location is None:
            await super()._put_file(lpath, rpath, callback, *tuning, **kwargs)
            return
        report, exclusive = partial(_report, callback), _creates(tuning, kwargs)
        try:
            async with self._limits.uploads:
                await in_thread(
                    partial(transfers.put, location, lpath, report, exclusive=exclusive)
                )
        finally:
            self.invalidate_cache(rpath)

    async def _get(self, *args: object, **kwargs: object) -> object:
        with sharing_requests():
            return await super()._get(*args, **kwargs)

    async def _get_file(
        self,
        rpath: str,
        lpath: str,
        callback: Callback = DEFAULT_CALLBACK,
        version_id: str | None = None,
        *tuning: int | None,
        **kwargs: object,
    ) -> None:
        if os.path.isdir(lpath):
            return
        location = await self._locate_version(rpath, version_id, kwargs)
        if location is None:
            await super()._get_file(rpath, lpath, callback, version_id, *tuning, **kwargs)
            return
        await download(location, lpath, partial(_report, callback), self._limits.downloads)


ObjstoreFileSystem = S3FileSystem  # for modules that also use s3fs's class


def _creates(args: Sequence[object], kwargs: Mapping[str, object]) -> bool:
    """Report whether s3fs's `mode` is "create", given by name or by position."""
    return "create" in (*args, kwargs.get("mode"))


def _report(callback: Callback, count: int, total: int) -> None:
    if count:
        callback.relative_update(count)
    else:
        callback.set_size(total)
