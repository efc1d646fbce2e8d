"""Files that are open for writing."""

from __future__ import annotations

import errno
import io
import logging
import os
import sys
import threading
import weakref
from contextlib import suppress
from typing import BinaryIO, Literal

from fsspec.spec import AbstractBufferedFile
from s3fs import S3File, S3FileSystem

from . import evidence, exit_status, unwinding
from .sinks import Sink

_log = logging.getLogger("objstore_rdma")
_FINALIZER_SECONDS = 30
# Writes are collected, because the sink's checks cost more than a short copy. At first this also
# spares a small file the upload's part buffer, which occupies whole huge pages.
_FIRST_BUFFER_BYTES = 2 << 20
_LATER_BUFFER_BYTES = 128 << 10


class _Process:
    """Saves each write a system call, which would cost more than all else in a short one."""

    pid = os.getpid()

    @classmethod
    def after_fork(cls) -> None:
        cls.pid = os.getpid()


os.register_at_fork(after_in_child=_Process.after_fork)


def outlive(inner: object, outer: object) -> None:
    """Keep `inner` usable for the finalizer of `outer`. In a cycle, their order is arbitrary."""
    weakref.finalize(outer, id, inner).atexit = False  # type: ignore[misc]


def _contiguous_bytes(data: bytes | bytearray | memoryview) -> int:
    """Return 0 for data that no flat view can describe. The buffer takes or refuses that."""
    try:
        view = memoryview(data)
    except ValueError:  # as for an array of dates
        return 0
    return view.nbytes if view.c_contiguous else 0


class Writer(S3File):  # type: ignore[misc]
    """A file that is stored as with s3fs, unless a write has failed or `evidence` finds some.

    A discarded file never looks like a success. Usually the exception that caused it goes on, and
    a second one would only hide it from its handler. Otherwise close() raises. Where nobody can
    catch that, as in a finalizer, the process gets a failing exit status.
    """

    loc: int
    closed: bool
    buffer: io.BytesIO

    def __init__(
        self, fs: S3FileSystem, path: str, mode: str, sink: Sink, *, autocommit: bool
    ) -> None:
        self._sink = sink
        self._pid = os.getpid()
        self._state: Literal["pending", "stored", "discarded", "failed"] = "pending"
        self._witness = evidence.Witness()
        self._abandoned = False
        self._lock = threading.RLock()  # keeps writes in order; a signal handler may write too
        self._buffer_limit = _FIRST_BUFFER_BYTES
        self.s3 = fs
        self.bucket, self.key, _ = fs.split_path(path)
        self.version_id: str | None = None
        AbstractBufferedFile.__init__(self, fs, path, mode, fs.default_block_size, autocommit)
        outlive(sink, self)
        unwinding.watch(id(self))
        exit_status.check_at_exit(self)

    def write(self, data: bytes | bytearray | memoryview) -> int:
        if self.closed:
            raise ValueError("I/O operation on closed file.")
        size = len(data) if type(data) is bytes else _contiguous_bytes(data)
        if self._state != "pending" or self._pid != _Process.pid:
            if self._state == "failed" and self._witness.new_exceptions():
                return size  # a wrapper writes its trailer while the failure propagates
            self._check_pending()
        if unwinding.tracked:
            self._note_progress()
        with self._lock:
            if size <= self._buffer_limit:
                size = self.buffer.write(data)
                if self.buffer.tell() > self._buffer_limit:
                    self._send()
            else:
                self._send(memoryview(data))
            self.loc += size
        return size

    def _note_progress(self) -> None:
        """If the program goes on writing, the exception that it has kept did not stop it."""
        if not (self._abandoned or unwinding.is_releasing() or self._witness.new_exceptions()):
            self._witness = evidence.Witness()

    def _take_buffer(self) -> memoryview:
        full, self.buffer = self.buffer, io.BytesIO()
        return memoryview(full.getvalue())

    def _send(self, *more: memoryview) -> None:
        """Pass the buffer and further data to the sink."""
        try:
            self._buffer_limit = _LATER_BUFFER_BYTES
            for data in (self._take_buffer(), *more):
                self._sink.write(data)
        except BaseException as error:
            self._abort("failed")
            if self._abandoned:
                self._report_loss(f"a write failed ({error})", is_silent=True)
            raise

    def flush(self, force: bool = False) -> None:
        if self.closed:
            raise ValueError("Flush on closed file")
        if force:
            self._finish(None)

    def commit(self) -> None:
        """Store what has been written, even while an exception is being handled."""
        if self._state != "stored":
            self._store()

    def discard(self) -> None:
        self._abort("discarded")

    def close(self) -> None:
        self._close(None)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self._close(error)

    def __hash__(self) -> int:
        return id(self)

    def _dealloc_warn(self, _: object) -> None:
        """The io module's wrappers call this before their finalizer closes the file."""
        self._abandoned = True

    def __del__(self) -> None:
        self._abandoned = True
        self.close()

    def _close(self, leaving: BaseException | None) -> None:
        """`leaving` is the exception that leaves this object's own `with` block."""
        if self.closed:
            return
        try:
            if self._pid != os.getpid():
                return  # the upload is the parent's
            if not self._abandoned:
                self._finish(leaving)
            elif self._state == "pending":
                self._finalize()
        finally:
            self.closed = True
            unwinding.unwatch(id(self))

    def _finish(self, leaving: BaseException | None) -> None:
        cause = self._witness.find_evidence() if leaving is None else leaving
        if self._state == "pending" and cause is not None:
            self._abort("failed")
            self._report_loss(
                f"it was closed during {type(cause).__name__}. "
                "If such a file is complete, call its commit() first",
                is_silent=evidence.is_uncaught(cause),
            )
        if self._state == "failed":
            self._fail_close(leaving, interrupted=cause is not None)
        elif self._state == "pending" and self.autocommit:
            self._store()

    def _fail_close(self, leaving: BaseException | None, *, interrupted: bool) -> None:
        """Raise, unless an exception that reports a failure is under way already."""
        error = next(iter(self._witness.new_exceptions()), None) if leaving is None else leaving
        if isinstance(error, GeneratorExit):
            exit_status.fail()  # the generator's finalizer may be the caller, and it ignores errors
        if error is None or isinstance(error, GeneratorExit):
            raise self._interrupted_error()
        if isinstance(error, SystemExit) and unwinding.is_successful_exit(error):
            error.code = 1
        if leaving is None and not evidence.propagates(error):
            raise error if interrupted else self._interrupted_error()

    def report_if_pending(self) -> None:
        """The process is exiting. s3fs would hang, and a wrapper may still hold the last bytes."""
        if self._state == "pending" and self._pid == os.getpid() and not self.closed:
            self._state = "failed"
            cause = "it was still open at exit. Open it in a `with` statement"
            self._report_loss(cause, is_silent=True)

    def _finalize(self) -> None:
        if sys.is_finalizing():
            self.report_if_pending()
            return
        unwound = unwinding.cause_since(self._witness.serial)
        if not unwinding.is_collecting() and (error := self._witness.find_evidence()) is not None:
            unwound = unwinding.Cause.of(error)

        def run() -> None:
            if unwound:
                self._abort("failed")
                cause = f"{unwound.name} left it open"
                self._report_loss(cause, is_silent=not unwound.is_failing_exit)
            elif self.autocommit:
                self._store_abandoned()

        # The garbage collector may have stopped a thread that holds one of the client's locks.
        thread = threading.Thread(target=run, name="objstore", daemon=False)
        try:
            thread.start()
        except RuntimeError:  # no more threads, or this is an exit handler
            run()
        else:
            thread.join(_FINALIZER_SECONDS)

    def _store_abandoned(self) -> None:
        try:
            if self._would_erase():
                self._abort("failed")
                cause = "it is empty and was never closed. To empty an object, close the file"
                self._report_loss(cause, is_silent=True)
            else:
                self._store()
        except Exception as error:  # noqa: BLE001 - there is no caller
            cause = f"it was never closed, and could not be stored ({error})"
            self._report_loss(cause, is_silent=not isinstance(error, FileExistsError))

    def _would_erase(self) -> bool:
        """A finalizer cannot see the error of C code, as when pickle.dump fails before a write."""
        if self.loc == 0 and self.mode == "wb":
            with suppress(FileNotFoundError, PermissionError):
                return bool(self.fs.info(self.path, refresh=True)["size"])
        return False

    def _report_loss(self, cause: str, *, is_silent: bool) -> None:
        """`is_silent` means that the process could otherwise exit with status 0."""
        if is_silent:
            exit_status.fail()
        _log.warning("objstore discards the %d bytes written to %r: %s", self.loc, self.path, cause)

    def _interrupted_error(self) -> OSError:
        return OSError(errno.EIO, "the upload was interrupted; write it again", self.path)

    def _check_pending(self) -> None:
        if self._pid != os.getpid():
            raise OSError(errno.EBADF, "opened for writing before a fork; open it again", self.path)
        if self._state == "failed":
            raise self._interrupted_error()
        if self._state != "pending":
            raise ValueError(f"{self.path!r} has been {self._state}; open it again")

    def _store(self) -> None:
        self._check_pending()
        try:
            with self._lock:
                self._sink.write(self._take_buffer())
                version_id = self._sink.commit()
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
            self.buffer = io.BytesIO()
            with suppress(Exception):  # the parts stay invisible, and the first error matters
                self._sink.abort()


class CompressedWriter(io.BufferedIOBase):
    """Closes a Writer with its compressor. fsspec leaves that to the garbage collector."""

    def __init__(self, compressor: BinaryIO, file: Writer) -> None:
        self._compressor = compressor
        self._file = file
        outlive(compressor, self)
        outlive(file, self)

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
