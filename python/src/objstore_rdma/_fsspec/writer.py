"""Files that are open for writing.

s3fs stores whatever a file holds when it is closed, so Ctrl-C during a save replaces a good
checkpoint with half of one. But a program that stops is no sign that its file is incomplete:
`except KeyboardInterrupt: log.close()` ends a complete one. So the rule is to store exactly when
s3fs would, unless a write has failed or an exception leaves the file's own `with` block. That block
protects no append, which replaces nothing, and GeneratorExit is not a failure.
"""

from __future__ import annotations

import errno
import io
import logging
import sys
import weakref
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from operator import attrgetter
from typing import BinaryIO, cast

from fsspec.core import OpenFile, OpenFiles
from fsspec.spec import AbstractBufferedFile
from fsspec.transaction import Transaction
from s3fs import S3File, S3FileSystem

from .._threads import log_handlers
from .._transfer.spool import ClosedError, Spool, fail_clean_exit
from ..errors import UnavailableError


def outlive(inner: object, outer: object) -> None:
    """Keep `inner` usable for the finalizer of `outer`. In a cycle, their order is arbitrary."""
    weakref.finalize(outer, id, inner).atexit = False  # type: ignore[misc]


def _flat(data: bytes | bytearray | memoryview) -> bytes | memoryview:
    """Take and refuse the same objects as s3fs."""
    with suppress(ValueError, TypeError):  # no flat view describes dates, or a strided array
        return memoryview(data).cast("B")
    copy = io.BytesIO()
    copy.write(data)
    return copy.getvalue()


class Writer(S3File):  # type: ignore[misc]
    """A binary file. After a failed write, close() raises. Each loss is also logged."""

    loc: int
    # Python runs no signal handler within these, so none between `open` and the `with` block.
    closed = True
    __enter__ = io.IOBase.__enter__

    def __init__(
        self, fs: S3FileSystem, path: str, mode: str, spool: Spool[str | None], *, is_opening: bool
    ) -> None:
        self._spool = spool
        self.is_opening = is_opening  # if `open` fails, a finalizer must not store an empty file
        self._is_left = False  # by an exception, which already reports any failure
        self.s3 = fs
        self.bucket, self.key, _ = fs.split_path(path)
        self.version_id: str | None = None
        AbstractBufferedFile.__init__(self, fs, path, mode, fs.default_block_size)
        outlive(self._spool, self)

    def write(self, data: bytes | bytearray | memoryview) -> int:
        if self.closed:
            raise ValueError("I/O operation on closed file.")
        try:
            size = self._spool.write(data if type(data) is bytes else _flat(data))
        except ClosedError as refusal:
            # A wrapper that writes its trailer must not hide the exception that is under way.
            if self._spool.state != "has failed" or not (refusal.__context__ or self._is_left):
                raise self._closed_error() from None
            size = len(_flat(data))
        self.loc += size
        return size

    def flush(self, force: bool = False) -> None:
        if self.closed:
            raise ValueError("Flush on closed file")
        if force:
            self._finish()

    def commit(self) -> None:
        """Store what has been written, even if an exception then leaves the `with` block."""
        if self.is_opening:
            self.discard()
            return
        try:
            version_id = self._spool.commit()
        except ClosedError:
            raise self._closed_error() from None
        except UnavailableError as error:
            raise OSError(errno.EIO, str(error), self.path) from error
        finally:
            self.fs.invalidate_cache(self.path)
        self.version_id = version_id if self.fs.version_aware else None

    def discard(self) -> None:
        self._spool.abort("was aborted")

    def leave(self, error: BaseException | None) -> None:
        """Note what ends the file's own `with` block, or a wrapper's writing of its last bytes."""
        if error is None or isinstance(error, GeneratorExit) or self.closed or self._is_left:
            return
        if self.mode != "ab":
            self._spool.abort("has failed")
        self._is_left = True
        if self._spool.state == "has failed":
            self._report_loss(f"{type(error).__name__} cut its writing short")
            fail_clean_exit(error, self.path)

    def close(self) -> None:
        if self.closed:
            return
        try:
            self._finish()
        except Exception as error:
            if not isinstance(error, FileExistsError):  # a finalizer's exception may go unseen
                self._report_loss(str(error))
            raise
        finally:
            self.closed = True

    def __hash__(self) -> int:
        return id(self)

    def __del__(self) -> None:
        self.close()
        if not getattr(self, "autocommit", True):  # its transaction has not ended
            self.discard()

    def _finish(self) -> None:
        state = self._spool.state
        if state == "has failed" and not self._is_left:
            raise self._closed_error()
        if state == "is open" and sys.is_finalizing():  # no thread runs any more, and s3fs may hang
            self._report_loss("it was still open at exit. Open it in a `with` statement")
        elif state in ("is open", "is being committed") and self.autocommit:
            self.commit()

    def _report_loss(self, cause: str) -> None:
        message = "objstore discards what was written to %r: %s"
        log_handlers.log(logging.ERROR, message, self.path, cause)
        if self.fs._intrans and self in self.fs.transaction.files:  # the others can be committed
            self.fs.transaction.files.remove(self)

    def _closed_error(self) -> Exception:
        if self._spool.state == "belongs to the parent process":
            return OSError(errno.EBADF, "opened before a fork; open it again", self.path)
        if self._spool.state == "has failed":
            return OSError(errno.EIO, "the upload was interrupted; write it again", self.path)
        return self._spool.refusal()


class CompressedWriter(io.BufferedIOBase):
    """Closes a Writer with its compressor. fsspec leaves that to the garbage collector."""

    closed = property(attrgetter("_file.closed"))  # as for Writer, `__enter__` runs no Python code

    def __init__(self, compressor: BinaryIO, file: Writer) -> None:
        self._compressor = compressor
        self._file = file
        outlive(compressor, self)
        outlive(file, self)

    def writable(self) -> bool:
        return True

    def write(self, data: bytes) -> int:  # type: ignore[override]
        return self._compressor.write(data)

    def tell(self) -> int:
        return self._compressor.tell()

    def flush(self) -> None:
        self._compressor.flush()

    def close(self) -> None:
        _close_after(self._compressor.close, self._file)


class TextWriter(io.TextIOWrapper):
    """Unlike its base, this does not store the file if the last flush is interrupted."""

    def close(self) -> None:
        _close_after(self.flush, cast("BinaryIO", self.buffer))


def _close_after(write_last_bytes: Callable[[], None], file: BinaryIO) -> None:
    try:
        if not file.closed:
            write_last_bytes()
    except BaseException as error:
        _leave(file, error)
        raise
    finally:
        file.close()


def _leave(owner: object, error: BaseException | None) -> None:
    if isinstance(owner, Writer):
        owner.leave(error)
    elif isinstance(owner, (TextWriter, CompressedWriter)):
        _leave(owner.buffer if isinstance(owner, TextWriter) else owner._file, error)
    elif isinstance(owner, (OpenFile, OpenFiles)):
        for inner in getattr(owner, "fobjects", owner):
            _leave(inner, error)
    elif type(owner) is Transaction:  # After an exception, it discards all of its files.
        for file in cast("Transaction", owner).files:
            if isinstance(file, Writer) and file._spool.state == "is open":
                fail_clean_exit(error, file.path)


def _guard(step: Callable[..., object]) -> Callable[..., object]:
    """Make a step of a `with` statement tell its Writers of the exception it gets or raises."""

    @wraps(step)
    def guarded(owner: object, *outcome: BaseException | None) -> object:
        try:
            _leave(owner, outcome[1] if outcome[1:] else None)
            return step(owner, *outcome)
        except BaseException as error:
            _leave(owner, error)
            raise

    return guarded


for _class in Writer, CompressedWriter, TextWriter, OpenFile, Transaction:
    _class.__exit__ = _guard(_class.__exit__)  # type: ignore[method-assign]
for _class in OpenFile, OpenFiles:  # these can fail after they have opened a file
    _class.__enter__ = _guard(_class.__enter__)
