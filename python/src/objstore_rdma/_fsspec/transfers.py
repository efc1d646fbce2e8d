"""The blocking calls that move a file system's data through a Client."""

from __future__ import annotations

import errno
import os
import secrets
import shutil
import stat
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from itertools import pairwise
from typing import BinaryIO

from s3fs.utils import FileExpired

from .._buffers.memory import Memory
from .._net.transport import Transport
from .._threads import handover
from .._transfer.download import Download
from .._transfer.read_plan import Range
from .._types import BatchEntry, BatchResult, ObjectInfo
from ..client import Client
from ..errors import PreconditionError, S3Error
from .errors import as_os_errors
from .readahead import DIRECT_BYTES, NO_BLOCK, Block, new_bytes

_PIECE_BYTES = 8 << 20  # a port moves less than this faster than Python sends a request
_PIECES_PER_RAIL = 2
_ACL = "system.posix_acl_access"
_MIN_PIECES = 4  # one node does not fill a port
_CHUNK_BYTES = 64 << 20  # of a local file
_READ_ATTEMPTS = 5
_SMALL_OBJECT_BYTES = 256 << 10

Report = Callable[[int, int], None]  # gets the bytes just done, and the total


@dataclass(frozen=True)
class Source:
    """One version of an object."""

    client: Client
    bucket: str
    info: ObjectInfo
    fetched: Block = NO_BLOCK  # the bytes that came with the lookup

    def fill(self, start: int, *views: memoryview) -> None:
        """Fill the views with consecutive bytes."""
        first, end, data = self.fetched
        if first <= start < end:
            count = min(len(views[0]), end - start)
            views[0][:count] = memoryview(data)[start - first : start - first + count]
            start, views = start + count, (views[0][count:], *views[1:])
        if wanted := [view for view in views if view]:
            handover.run(partial(self._request, start, wanted))

    def _request(self, start: int, views: Sequence[memoryview]) -> None:
        """A file's reads come one at a time, so each must use all rails."""
        with as_os_errors():
            is_short = max(map(len, views)) <= _MIN_PIECES * _PIECE_BYTES
            rails = [] if is_short else self.client._call(Transport.working_rails)
            most = max(_MIN_PIECES, _PIECES_PER_RAIL * len(rails))
            ranges: list[Range] = []
            for view in views:
                count = max(1, min(most, round(len(view) / _PIECE_BYTES)))
                cuts = [len(view) * i // count for i in range(count + 1)]
                memory = Memory.of(view, writable=True)
                ranges += [(start + at, memory.slice(at, end - at)) for at, end in pairwise(cuts)]
                start += len(view)
            key = self.info.key
            read = partial(
                Download.read_ranges, ranges=ranges, progress=None, whole=False, cut=True
            )
            try:
                self.client._download(self.bucket, key, self.info, read)
            except PreconditionError as error:
                raise FileExpired(f"{self.bucket}/{key}", self.info.etag) from error


@dataclass(frozen=True)
class Location:
    """A key, with the client and the headers that one call's options ask for."""

    client: Client
    bucket: str
    key: str
    headers: Mapping[str, str] = field(default_factory=dict)
    version: ObjectInfo | None = None

    def pin(self, offset: int = 0, length: int = 0) -> Source:
        """Look the object up. A cached listing could have the size of an older version.

        A batch returns the version and a short range at once. So with `length`, a small object
        takes one request, which no writer can disturb.
        """
        if self.version is None and offset >= 0 and 0 < length < DIRECT_BYTES:
            for result, data in read_batch(self, [BatchEntry(self.key, offset, length)]):
                if result.status != HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                    with as_os_errors():
                        result.check()
                    info = ObjectInfo(self.key, result.size, result.etag, result.version_id)
                    fetched = Block(offset, offset + len(data), bytes(data))
                    return Source(self.client, self.bucket, info, fetched)
        with as_os_errors():
            info = self.version or self.client.head(self.bucket, self.key)
        return Source(self.client, self.bucket, info)


@contextmanager
def as_write_errors(location: Location, *, exclusive: bool) -> Iterator[None]:
    with as_os_errors():
        try:
            yield
        except (PreconditionError, FileExpired) as error:
            path = f"{location.bucket}/{location.key}"
            if exclusive:
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path) from error
            raise OSError(errno.EBUSY, "changed during the append; append again", path) from error


def cat(location: Location, start: int | None, end: int | None) -> bytes:
    def read(source: Source) -> bytes:
        size = source.info.size
        if (start or end) and (start or 0) >= size and start != end:  # as S3 answers s3fs
            raise OSError(errno.EINVAL, f"{location.key!r} has {size} bytes; start is {start}")
        span = range(size)[start:end]
        return new_bytes(source.fill, span.start, len(span))

    offset = start or 0
    length = _SMALL_OBJECT_BYTES if end is None else end - offset
    for _ in range(_READ_ATTEMPTS - 1):
        with suppress(FileExpired):  # the caller has seen nothing of the old version
            return read(location.pin(offset, length))
    return read(location.pin(offset, length))


def cat_batch(location: Location, entries: Sequence[BatchEntry]) -> list[bytes | None]:
    """Read ranges from the location's bucket. None means: read that one alone, for its error."""
    found = [bytes(data) or None for _, data in read_batch(location, entries)]
    return found or [None] * len(entries)


def read_batch(
    location: Location, entries: Sequence[BatchEntry]
) -> list[tuple[BatchResult, memoryview]]:
    """Return each entry's result and data, or nothing if the store refuses the whole batch."""
    view = Memory.allocate(sum(entry.length or 0 for entry in entries)).view
    with as_os_errors():
        try:
            results = location.client.get_batch(location.bucket, entries, view)
        except S3Error:
            return []
    return [(r, view[r.at : r.at + r.length]) for r in results]


def pipe(location: Location, data: object, *, exclusive: bool) -> ObjectInfo:
    with as_write_errors(location, exclusive=exclusive):
        return location.client.put_from(
            location.bucket,
            location.key,
            data,
            overwrite=not exclusive,
            headers=location.headers,
        )


def chunks(source: Source) -> Iterator[memoryview]:
    """Yield the whole object. Each chunk overwrites the previous one."""
    size = source.info.size
    buffer = Memory.allocate(min(size, _CHUNK_BYTES)).view
    for start in range(0, size, _CHUNK_BYTES):
        source.fill(start, buffer[: size - start])
        yield buffer[: size - start]


def put(location: Location, path: str, report: Report, *, exclusive: bool) -> None:
    with (
        open(path, "rb") as file,
        as_write_errors(location, exclusive=exclusive),
        location.client.open_upload(
            location.bucket, location.key, overwrite=not exclusive, headers=location.headers
        ) as upload,
    ):
        size = os.fstat(file.fileno()).st_size
        report(0, size)
        while chunk := file.read(_PIECE_BYTES):
            upload.write(chunk)
            report(len(chunk), size)
            handover.check()


def get(location: Location, path: str, report: Report) -> None:
    source = location.pin(0, _SMALL_OBJECT_BYTES)
    store(path, source.info.size, chunks(source), report)


def store(path: str, size: int, content: Iterable[memoryview], report: Report) -> None:
    """Write a local file of that size."""
    report(0, size)
    with _create(path) as file:
        for chunk in content:
            file.write(chunk)
            report(len(chunk), size)
            handover.check()


@contextmanager
def _create(path: str) -> Iterator[BinaryIO]:
    """Open a local file such that a failure leaves no partial data under its name."""
    if _must_keep_inode(path):
        with open(path, "wb") as file:
            try:
                yield file
            except BaseException:
                with suppress(OSError):  # a pipe or device
                    file.truncate(0)
                raise
        return
    path = os.path.realpath(path)
    temporary = os.path.join(os.path.dirname(path), f".objstore-{secrets.token_hex(8)}.part")
    try:
        with open(temporary, "xb") as file:
            with suppress(FileNotFoundError):
                _copy_access(path, temporary)
            yield file
        os.replace(temporary, path)
    except BaseException:
        with suppress(OSError):
            os.unlink(temporary)
        raise


def _copy_access(old: str, new: str) -> None:
    """Give a file the group, ACL and mode of the one that it replaces."""
    group = os.stat(old).st_gid
    if os.stat(new).st_gid != group:
        os.chown(new, -1, group)
    if sys.platform == "linux":
        try:
            os.setxattr(new, _ACL, os.getxattr(old, _ACL))
        except OSError as error:
            if error.errno not in (errno.ENODATA, errno.ENOTSUP):
                raise
            with suppress(OSError):  # it has one only if the folder has a default
                os.removexattr(new, _ACL)
    shutil.copymode(old, new)


def _must_keep_inode(path: str) -> bool:
    """Report whether a rename would miss a reader, as of a NamedTemporaryFile, or cannot work."""
    try:
        status = os.stat(path)
    except FileNotFoundError:
        return False
    folder = os.path.dirname(os.path.realpath(path))
    ordinary = stat.S_ISREG(status.st_mode) and status.st_nlink == 1
    ours = status.st_uid == os.geteuid() and os.access(path, os.W_OK) and os.access(folder, os.W_OK)
    groups = (os.getegid(), *os.getgroups())
    if not (ordinary and ours and (status.st_gid in groups or os.geteuid() == 0)):
        return True
    for descriptor in os.listdir("/dev/fd"):
        with suppress(OSError):  # closed meanwhile
            if os.path.samestat(status, os.fstat(int(descriptor))):
                return True
    return False
