"""Files that are open for reading. Each reads one version of its object."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property, partial

from fsspec.asyn import AbstractAsyncStreamedFile
from fsspec.spec import AbstractBufferedFile
from s3fs import S3File, S3FileSystem

from .readahead import ReadAhead, new_bytes
from .threads import in_thread
from .transfers import Source


class Reader(S3File):  # type: ignore[misc]
    """A file with the cache that its caller chose. `options` open it again after pickling."""

    loc: int
    size: int

    def __init__(
        self, fs: S3FileSystem, path: str, source: Source, options: Mapping[str, object]
    ) -> None:
        self._source, self._options = source, options
        self.s3, self.bucket, self.key = fs, source.bucket, source.info.key
        self.version_id = source.info.version_id if fs.version_aware else None
        AbstractBufferedFile.__init__(self, fs, path, size=source.info.size, **options)

    @cached_property
    def details(self) -> dict[str, object]:
        info = self._source.info
        current = self.fs.info(self.path, refresh=True, version_id=self.version_id)
        return {**current, "size": info.size, "ETag": f'"{info.etag}"'}

    def _fetch_range(self, start: int, end: int) -> bytes:
        size = min(end, self.size) - start
        return new_bytes(self._source.fill, start, size) if size > 0 else b""

    def __hash__(self) -> int:
        return hash((self.path, self._source.info))

    def __reduce__(self) -> tuple[object, ...]:
        reopen = partial(self.fs._open, self.path, pinned=self._source.info, **self._options)
        return reopen, (), {"loc": self.loc}


class AdaptiveReader(Reader):
    """A file with ReadAhead in place of s3fs's default cache."""

    def __init__(
        self, fs: S3FileSystem, path: str, source: Source, options: Mapping[str, object]
    ) -> None:
        super().__init__(fs, path, source, options)
        self._ahead: ReadAhead | None = ReadAhead(source.fill, self.size, self.blocksize)

    def _prepare(self, length: int | None) -> tuple[ReadAhead, int]:
        if self._ahead is None:
            raise ValueError("I/O operation on closed file.")
        left = self.size - self.loc
        if length is not None and 0 <= length <= left:
            return self._ahead, int(length)
        return self._ahead, max(left, 0)

    def readinto(self, buffer: bytearray | memoryview) -> int:
        view = memoryview(buffer)
        ahead, size = self._prepare(view.nbytes)
        if size:
            ahead.read_into(self.loc, view.cast("B")[:size])
            self.loc += size
        return size

    def read(self, length: int | None = -1) -> bytes:
        ahead, size = self._prepare(length)
        data = ahead.read(self.loc, size)
        self.loc += size
        return data

    def readline(self, size: int | None = -1) -> bytes:
        ahead, limit = self._prepare(size)
        line = ahead.read_line(self.loc, limit)
        self.loc += len(line)
        return line

    def readuntil(self, char: bytes = b"\n", blocks: int | None = None) -> bytes:
        # fsspec would read a whole block for each call, which is too large to be cached.
        start, found = self.loc, bytearray()
        while piece := self.read(blocks or 4096):
            searched = max(0, len(found) - len(char))
            found += piece
            if (at := found.find(char, searched)) >= 0:
                del found[at + len(char) :]
                break
        self.loc = start + len(found)
        return bytes(found)

    def close(self) -> None:
        super().close()
        if self.closed:
            self._ahead = None


class AsyncReader(AbstractAsyncStreamedFile):  # type: ignore[misc]
    """The result of open_async."""

    loc: int

    def __init__(self, file: Reader) -> None:
        super().__init__(file.fs, file.path, size=file.size, cache_type="none")
        self._file = file

    async def read(self, length: int = -1) -> bytes:
        self._file.seek(self.loc)
        data: bytes = await in_thread(partial(self._file.read, length))
        self.loc += len(data)
        return data

    async def close(self) -> None:
        self._file.close()
        await super().close()

    def __del__(self) -> None:
        """The inherited finalizer would call close without awaiting it."""
