"""Reads the body of an upload's request as botocore would while it sends it."""

from __future__ import annotations

import io
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import suppress
from types import SimpleNamespace
from typing import BinaryIO, cast

from botocore.compat import HAS_CRT
from botocore.exceptions import UnseekableStreamError
from botocore.httpchecksum import AwsChunkedWrapper
from botocore.utils import determine_content_length
from s3transfer.utils import ReadFileChunk, signal_transferring

from .._config import MAX_PART_BYTES
from .messages import RequestDict
from .settings import DeclinedError

_READ_BYTES = 256 << 10  # s3transfer reports progress in such steps
_FRAMING = ("transfer-encoding", "x-amz-trailer", "x-amz-decoded-content-length")
_PLAIN_FILES = (io.BufferedReader, io.BufferedRandom, io.FileIO)  # They keep no view.


class UploadBody(ABC):
    """The data of a PutObject or UploadPart. After `rewind`, botocore can still send all of it.

    Over HTTPS, botocore frames it in chunks with the checksum at the end. RDMA carries only the
    bytes, so the same checksum goes in a header.
    """

    size: int

    def __init__(self, body: object) -> None:
        self._framing = vars(body) if isinstance(body, AwsChunkedWrapper) else {}
        self._file = cast("BinaryIO", self._framing.get("_raw", body))

    def take_in_place(self) -> memoryview | None:
        """Return the data if it is in memory, and leave the body as if it had been read."""
        return None

    def read_into(self, view: memoryview) -> None:
        done = 0
        while done < self.size:
            data = self._read(min(_READ_BYTES, self.size - done))
            if not data:
                raise DeclinedError("failed")  # the file has shrunk
            view[done : done + len(data)] = data
            done += len(data)

    @abstractmethod
    def _read(self, size: int) -> bytes: ...

    @abstractmethod
    def rewind(self) -> None:
        """Leave the body as botocore gave it to us."""

    def headers(self, given: Mapping[str, str], data: memoryview) -> dict[str, str]:
        """Return the headers for sending the data without framing."""
        if not self._framing:
            return dict(given)
        headers = {name: value for name, value in given.items() if name not in _FRAMING}
        encoding = headers.pop("content-encoding").removesuffix("aws-chunked").removesuffix(",")
        if encoding:
            headers["content-encoding"] = encoding
        checksum = self._framing["_checksum_cls"]()
        checksum.update(data)
        headers[self._framing["_checksum_name"]] = checksum.b64digest()
        return headers


class ManagedBody(UploadBody):
    """A part of a managed upload. Reading it reports progress, and rewinding takes that back."""

    def __init__(self, body: object) -> None:
        super().__init__(body)
        self._given = body
        self._chunk: ReadFileChunk = self._file
        if not isinstance(self._chunk, ReadFileChunk) or self._chunk.tell():
            raise DeclinedError("handler", "a handler has replaced or read a request's body")
        self.size = len(self._chunk)

    def read_into(self, view: memoryview) -> None:
        signal_transferring(SimpleNamespace(body=self._given), "PutObject")  # as before an attempt
        super().read_into(view)

    def _read(self, size: int) -> bytes:
        try:
            data: bytes = self._chunk.read(size)
        except Exception as error:
            self._raise_in_next_read(error)
            raise DeclinedError("failed") from error
        return data

    def _raise_in_next_read(self, error: Exception) -> None:
        """A callback or a file may fail only once. botocore decides what becomes of that error."""
        errors = [error]

        def fail(bytes_transferred: int) -> None:
            if errors and bytes_transferred > 0:
                # No other callback sees this read, so a retry must not take it back.
                self._chunk._amount_read -= bytes_transferred
                raise errors.pop()

        self._chunk._callbacks = [fail, *self._chunk._callbacks]

    def rewind(self) -> None:
        with suppress(Exception):  # botocore then fails to read it too
            self._chunk.seek(0)
            self._chunk.signal_not_transferring()


class ProgramBody(UploadBody):
    """The body of a program's own call, from its current position to its end.

    botocore measures a body anew when it sends it. So if we left one further on, it would store
    only the rest, and report success. Such a body raises botocore's UnseekableStreamError instead.
    """

    def __init__(self, request: RequestDict) -> None:
        super().__init__(body := request["body"])
        self._array = body if type(body) is bytearray else None
        if self._array is not None:
            self.size = len(self._array)
        elif _is_seekable(self._file):
            self._start = self._file.tell()
            if self._start and HAS_CRT and not self._framing:
                raise DeclinedError("call")  # The CRT's signer may rewind it, and so send more.
            try:
                self.size = determine_content_length(self._file) or 0
            finally:
                self.rewind()
        else:
            raise DeclinedError("call")
        headers = {name.lower(): str(value) for name, value in request["headers"].items()}
        stated = headers.get("x-amz-decoded-content-length" if self._framing else "content-length")
        is_chunked = "transfer-encoding" in headers and not self._framing
        if stated not in (None, str(self.size)) or is_chunked:
            raise DeclinedError("call")
        if self.size > MAX_PART_BYTES:  # By RDMA, the timeout is for the whole body.
            raise DeclinedError("buffers", "a body is larger than 1 GiB; use upload_fileobj")

    def take_in_place(self) -> memoryview | None:
        if not self._is_plain(io.BytesIO):
            return None
        data = cast("io.BytesIO", self._file).getvalue()  # `getbuffer` would copy the bytes.
        self._file.seek(0, io.SEEK_END)
        return memoryview(data)[self._start :]

    def read_into(self, view: memoryview) -> None:
        if self._array is not None:
            view[:] = self._array  # After Ctrl-C, a traceback's view would keep it from resizing.
            return
        if not self._is_plain(*_PLAIN_FILES):
            super().read_into(view)
        elif cast("io.FileIO", self._file).readinto(view) != self.size:
            raise DeclinedError("failed")  # The file has shrunk.
        if self._read(1):
            raise DeclinedError("failed")  # The file has grown.

    def _is_plain(self, *types: type) -> bool:
        """botocore calls `read`, which a program may have replaced to change or count the data."""
        return type(self._file) in types and "read" not in vars(self._file)

    def _read(self, size: int) -> bytes:
        try:
            data: object = self._file.read(size)
        except Exception as error:
            raise DeclinedError("failed") from error  # botocore reads it again, as after a retry.
        if not isinstance(data, bytes) or len(data) > size:
            raise DeclinedError("call")  # It may be a text file.
        return data

    def rewind(self) -> None:
        if self._array is not None:
            return
        with suppress(Exception):
            if self._file.tell() != self._start:
                self._file.seek(self._start)
            if self._file.tell() == self._start:
                return
        raise UnseekableStreamError(stream_object=self._file)


def _is_seekable(file: BinaryIO) -> bool:
    with suppress(Exception):  # It may be closed, or have only `read`.
        return file.seekable() and file.tell() >= 0
    return False
