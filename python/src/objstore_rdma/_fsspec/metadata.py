"""Makes s3fs's own calls survive a fork and a lost node, and report what they cannot know."""

from __future__ import annotations

import asyncio
import errno
import os
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING

from botocore.exceptions import ClientError
from fsspec.asyn import AsyncFileSystem, get_loop, sync_wrapper
from s3fs.core import S3FileSystem

from .. import _environment
from .nodes import Nodes, identify
from .stats import count_call

if TYPE_CHECKING:
    from aiobotocore.client import AioBaseClient

_READS = ("head_", "get_", "list_")


class FailoverFileSystem(S3FileSystem):  # type: ignore[misc]
    """s3fs with several nodes. It moves no data by RDMA."""

    def __init__(self, *args: object, **kwargs: object) -> None:
        super().__init__(*args, **kwargs)
        self._mode = _environment.rdma_mode()
        self._nodes: Nodes | None = None
        self._identifying = asyncio.Lock()
        self._given_session = getattr(self, "session", None)
        _instances[id(self)] = self

    def _after_fork(self) -> None:
        # Finalizing the parent's connections would remove them from the epoll set that it shares.
        _inherited.append(dict(vars(self)))
        self._pid = os.getpid()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._s3: AioBaseClient = None
        self.session = self._given_session
        self._set_session_lock = asyncio.Lock()
        self._identifying = asyncio.Lock()

    @property
    def loop(self) -> asyncio.AbstractEventLoop | None:
        if self._loop is None and not self.asynchronous:
            self._loop = get_loop()
        return self._loop

    @staticmethod
    def close_session(loop: asyncio.AbstractEventLoop | None, s3: object) -> None:
        if not any(loop is state["_loop"] for state in _inherited):
            S3FileSystem.close_session(loop, s3)

    async def _find_nodes(self) -> Nodes:
        s3 = await self.set_session()
        if self._nodes is None:
            explicit = bool(self.endpoint_url or self.client_kwargs.get("endpoint_url"))
            virtual = (s3.meta.config.s3 or {}).get("addressing_style") == "virtual"
            plain = self.anon or self._mode == "off"  # an instance can be unpickled anywhere
            self._nodes = Nodes(s3.meta.endpoint_url, explicit=explicit or plain, virtual=virtual)
            if plain:
                self._nodes.is_objstore = False
        if self._nodes.is_listed:
            async with self._identifying:
                if self._nodes.is_objstore is None:
                    await self._nodes.survey(s3)
            await self._nodes.require_one_cluster(s3)
        return self._nodes

    async def _identify(self, bucket: str) -> Nodes:
        """Return the nodes once it is known whether they are objstore. Otherwise raise."""
        nodes = await self._find_nodes()
        if nodes.is_objstore is None:
            async with self._identifying:
                if nodes.is_objstore is None:
                    nodes.is_objstore = await self._ask_store(bucket)
        return nodes

    async def _ask_store(self, bucket: str) -> bool:
        try:
            response = await super()._call_s3("head_bucket", Bucket=bucket)
        except OSError as error:
            if not isinstance(error.__cause__, ClientError):
                raise
            response = error.__cause__.response  # a refusal identifies the store too
        status = response["ResponseMetadata"]["HTTPStatusCode"]
        answer = identify(status, response["ResponseMetadata"]["HTTPHeaders"])
        if answer is None:
            raise OSError(errno.EBUSY, f"{self._s3.meta.endpoint_url} is unavailable ({status})")
        return answer

    async def get_s3(self, bucket: str | None = None) -> AioBaseClient:
        nodes = await self._find_nodes()
        if not nodes.is_listed:
            return await super().get_s3(bucket)
        nodes.attach(self._s3)
        return self._s3

    async def _call_s3(self, method: str, *defaults: object, **kwargs: object) -> object:
        nodes, bucket = await self._find_nodes(), str(kwargs.get("Bucket", ""))
        if nodes.needs_check and bucket and not method.startswith(_READS):
            await self._ask_store(bucket)  # unlike a write, this can leave a hung node
        response = await super()._call_s3(method, *defaults, **kwargs)
        count_call(method, kwargs, response, other_store=not (nodes.is_objstore or self.anon))
        # s3fs ignores the keys that a bulk delete has left.
        failures = response.get("Errors") if method == "delete_objects" else None
        if failures and (await self._identify(bucket)).is_objstore:
            key, code = failures[0].get("Key"), failures[0].get("Code")
            number = errno.EACCES if code == "AccessDenied" else errno.EIO
            raise OSError(number, f"{len(failures)} keys were not deleted; {key!r}: {code}")
        return response

    call_s3 = sync_wrapper(_call_s3)

    # s3fs and fsspec answer "absent" in the four calls below when a request fails. A script then
    # trains from scratch, and overwrites its checkpoint.

    async def _may_be_objstore(self, path: str) -> bool:
        bucket = self.split_path(path)[0]
        nodes = await (self._identify(bucket) if bucket else self._find_nodes())
        return nodes.is_objstore is not False

    async def _exists(self, path: str) -> bool:
        if await super()._exists(path):
            return True
        bucket, key, _ = self.split_path(self._strip_protocol(path))
        if bucket and not key and await self._may_be_objstore(path):
            return (
                await self._look_up(bucket, self._call_s3("head_bucket", Bucket=bucket)) is not None
            )
        return False

    exists = sync_wrapper(_exists)

    async def _isfile(self, path: str) -> bool:
        if not await self._may_be_objstore(path):
            return bool(await super()._isfile(path))
        info = await self._look_up(self.split_path(path)[0], self._info(path))
        return isinstance(info, dict) and info["type"] == "file"

    async def _look_up(self, bucket: str, head: Awaitable[object]) -> object:
        """Return the result of a HEAD request, or None if there is no such thing."""
        try:
            return await head
        except FileNotFoundError:
            return None
        except OSError as error:
            if _code(error) != "400":
                raise
            # The answer to a HEAD does not say whether the name or the credentials are at fault.
            try:
                await self._call_s3("get_bucket_location", Bucket=bucket)
            except OSError as explained:
                if _code(explained) == "InvalidBucketName":
                    return None
                if _code(explained) != "AccessDenied":
                    raise
            raise

    async def _ls(
        self, path: str, detail: bool = False, refresh: bool = False, versions: bool = False
    ) -> object:
        path = self._strip_protocol(path).rstrip("/")
        if not await self._may_be_objstore(path):
            return await super()._ls(path, detail, refresh, versions)
        if "/" not in path:
            return await super()._ls(path, detail, True, versions)
        entries = await self._lsdir(path, refresh=True, versions=versions)
        if not entries:  # the path may be a file
            folder, name = path.rsplit("/", 1)
            with suppress(PermissionError):  # a user may be limited to this folder
                similar = await self._lsdir(folder, refresh=True, prefix=name, versions=versions)
                entries = [e for e in similar if (e["name"], e["type"]) == (path, "file")]
        if not entries:
            raise FileNotFoundError(path)
        return entries if detail else sorted(entry["name"] for entry in entries)

    async def _walk(
        self,
        path: str,
        maxdepth: int | None = None,
        on_error: str | Callable[[OSError], object] | None = None,
        **kwargs: object,
    ) -> AsyncIterator[object]:
        walk = super()._walk
        if self._strip_protocol(path) not in ("", "*") and await self._may_be_objstore(path):
            on_error = on_error or _raise_unless_absent
            # fsspec does not pass on_error to subfolders.
            recurse = partial(self._walk, on_error=on_error)
            fs = SimpleNamespace(_strip_protocol=self._strip_protocol, _ls=self._ls, _walk=recurse)
            walk = partial(AsyncFileSystem._walk, fs)
        async for entry in walk(path, maxdepth, on_error=on_error or "omit", **kwargs):
            yield entry


def _code(error: OSError) -> str | None:
    cause = error.__cause__
    return cause.response["Error"].get("Code") if isinstance(cause, ClientError) else None


def _raise_unless_absent(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error


def _reset_all() -> None:
    for instance in list(_instances.values()):
        instance._after_fork()


# By identity, because instances with the same options are equal.
_instances: weakref.WeakValueDictionary[int, FailoverFileSystem] = weakref.WeakValueDictionary()
_inherited: list[dict[str, object]] = []
os.register_at_fork(after_in_child=_reset_all)
