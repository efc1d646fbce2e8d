"""Files that are open for writing."""

from __future__ import annotations

import errno
import io
import logging
import os
import sys
import threading
from contextlib import suppress
from typing import BinaryIO, Literal, Protocol

from fsspec.spec import AbstractBufferedFile
from s3fs import S3File, S3FileSystem

from .transfers import Location, as_write_errors, chunks

_log = logging.getLogger("objstore_rdma")
_FINALIZER_SECONDS = 30


class Sink(Protocol):
    """An upload that is invisible until its commit."""

    def write(self, data: memoryview) -> None: ...

    def commit(self, *, exclusive: bool) -> str | None:
        """Store the object, and return its version ID."""

    def abort(self) -> None: ...


class ClientSink:
    """Uploads through the Client. An append starts with the location's version."""

    def __init__(self, location: Location, *, append: bool) -> None:
        self._location = location
        old = location.version
        with as_write_errors(location, exclusive=False):
            self._upload = location.client.open_upload(
                location.bucket,
                location.key,
                overwrite=not append or old is not None,
                if_match=old.etag if old else None,
                headers=location.headers,
            )
        try:
            for chunk in chunks(location.pin()) if old else ():
                self.write(chunk)
        except BaseException:
            self.abort()
            raise

    def write(self, data: memoryview) -> None:
        with as_write_errors(self._location, exclusive=False):
            self._upload.write(data)

    def commit(self, *, exclusive: bool) -> str | None:
        with as_write_errors(self._location, exclusive=exclusive):
            if exclusive:
                self._upload._forbid_overwrite()
            return self._upload.commit().version_id

    def abort(self) -> None:
        self._upload.abort()


class S3fsSink:
    """Uploads through s3fs, for options that the Client lacks."""

    def __init__(self, file: S3File) -> None:
        self._file = file
        file._unclosable = True  # its finalizer would commit

    def write(self, data: memoryview) -> None:
        self._file.write(data)

    def commit(self, *, exclusive: bool) -> str | None:
        file = self._file
        if exclusive:
            file.s3_additional_kwargs["IfNoneMatch"] = "*"
        if file.tell() == 0:  # s3fs stores an empty file with these options alone
            file.kwargs = file.s3_additional_kwargs
        file.flush(force=True)
        version_id: str | None = file.version_id
        return version_id

    def abort(self) -> None:
        self._file.discard()


class Writer(S3File):  # type: ignore[misc]
    """A file that replaces its object only if it was written to the end.

    Wrappers such as TextIOWrapper and fsspec's OpenFile call close() after an exception too, and do
    not pass it on. So close() looks at the exception that is being handled. One that was already
    there when the file was opened is harmless: this is an emergency save. A newer one may have cut
    the data short, so the upload is discarded. That is logged and not raised, because a second
    exception would hide the first from its handler.

    A finalizer cannot tell whether the file was forgotten or interrupted. It therefore stores the
    data only if that replaces nothing.
    """

    loc: int
    closed: bool

    def __init__(
        self, fs: S3FileSystem, path: str, mode: str, sink: Sink, *, autocommit: bool
    ) -> None:
        self._sink = sink
        self._pid = os.getpid()
        self._state: Literal["pending", "stored", "discarded", "failed"] = "pending"
        self._earlier = _handled_exceptions()
        self._abandoned = False
        self.s3 = fs
        self.bucket, self.key, _ = fs.split_path(path)
        self.version_id: str | None = None
        AbstractBufferedFile.__init__(self, fs, path, mode, fs.default_block_size, autocommit)

    def write(self, data: bytes | bytearray | memoryview) -> int:
        if self.closed:
            raise ValueError("I/O operation on closed file.")
        view = memoryview(data)
        if self._state == "failed" and self._interruption():
            return view.nbytes  # a wrapper writes its trailer while the failure propagates
        self._check_pending()
        try:
            self._sink.write(view)
            self.loc += view.nbytes
        except BaseException:
            self._abort("failed")
            raise
        return view.nbytes

    def flush(self, force: bool = False) -> None:
        if self.closed:
            raise ValueError("Flush on closed file")
        if force:
            self._finish(self._interruption())

    def commit(self) -> None:
        """Store what has been written, even while an exception is being handled."""
        if self._state != "stored":
            self._store(exclusive="x" in self.mode)

    def discard(self) -> None:
        self._abort("discarded")

    def close(self) -> None:
        self._close(self._interruption())

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._close(kind)

    def __hash__(self) -> int:
        return id(self)

    def _dealloc_warn(self, _: object) -> None:
        """The io module's wrappers call this before their finalizer closes the file."""
        self._abandoned = True

    def __del__(self) -> None:
        self._abandoned = True
        self.close()

    def _interruption(self) -> type[BaseException] | None:
        error = sys.exc_info()[1]
        return None if error is None or any(error is e for e in self._earlier) else type(error)

    def _close(self, interruption: type[BaseException] | None) -> None:
        if self.closed:
            return
        try:
            if self._pid != os.getpid():
                return  # the upload is the parent's
            if not self._abandoned:
                self._finish(interruption)
            elif self._state == "pending":
                self._finalize(interruption)
        finally:
            self.closed, self._earlier = True, []

    def _finish(self, interruption: type[BaseException] | None) -> None:
        if interruption is None:
            if self._state == "failed" or (self._state == "pending" and self.autocommit):
                self.commit()
        elif self._state == "pending":
            self._log_loss(
                f"it was closed during {interruption.__name__}. "
                "If such a file is complete, call its commit() first"
            )
            self._abort("failed")

    def _finalize(self, interruption: type[BaseException] | None) -> None:
        def run() -> None:
            if interruption or not self.autocommit:
                self._finish(interruption)
                return
            try:
                self._store(exclusive="a" not in self.mode)
            except Exception as error:  # noqa: BLE001 - there is no caller
                self._log_loss(f"it was never closed ({error}). Open it in a `with` statement")
            else:
                _log.warning("%r was never closed, so the object may be incomplete", self.path)

        # The garbage collector may have stopped a thread that holds one of the client's locks.
        if not sys.is_finalizing():
            with suppress(RuntimeError):
                thread = threading.Thread(target=run, name="objstore", daemon=False)
                thread.start()
                thread.join(_FINALIZER_SECONDS)
                return
        self._log_loss("it was still open at exit. Open it in a `with` statement")

    def _log_loss(self, cause: str) -> None:
        _log.warning("objstore discards the %d bytes written to %r: %s", self.loc, self.path, cause)

    def _check_pending(self) -> None:
        if self._pid != os.getpid():
            raise OSError(errno.EBADF, "opened for writing before a fork; open it again", self.path)
        if self._state == "failed":
            raise OSError(errno.EIO, "the upload was interrupted; write it again", self.path)
        if self._state != "pending":
            raise ValueError(f"{self.path!r} has been {self._state}; open it again")

    def _store(self, *, exclusive: bool) -> None:
        self._check_pending()
        try:
            version_id = self._sink.commit(exclusive=exclusive)
        except BaseException:
            self._abort("failed")
            raise
        finally:
            self.fs.invalidate_cache(self.path)
        self._state = "stored"
        self.version_id = version_id if self.fs.version_aware else None

    def _abort(self, state: Literal["discarded", "failed"]) -> None:
        if self._state == "pending" and self._pid == os.getpid():
            self._state = state
            with suppress(Exception):  # the parts stay invisible, and the first error matters
                self._sink.abort()


class CompressedWriter(io.BufferedIOBase):
    """Closes a Writer with its compressor. fsspec leaves that to the garbage collector."""

    def __init__(self, compressor: BinaryIO, file: Writer) -> None:
        self._compressor = compressor
        self._file = file

    @property
    def closed(self) -> bool:
        return self._file.closed

    def writable(self) -> bool:
        return True

    def write(self, data: bytes) -> int:  # type: ignore[override]
        return self._compressor.write(data)

    def tell(self) -> int:
        return self._compressor.tell()

    def flush(self) -> None:
        self._compressor.flush()

    def close(self) -> None:
        try:
            self._compressor.close()
        finally:
            self._file.close()

    def _dealloc_warn(self, source: object) -> None:
        self._file._dealloc_warn(source)

    def __del__(self) -> None:
        if not self.closed:
            self._dealloc_warn(self)
            self.close()


def _handled_exceptions() -> list[BaseException]:
    chain: list[BaseException] = []
    error = sys.exc_info()[1]
    while error is not None and not any(error is seen for seen in chain):
        chain.append(error)
        error = error.__context__
    return chain
