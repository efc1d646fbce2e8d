"""Reads the body of an upload's request as botocore would while it sends it."""

from __future__ import annotations

from collections.abc import Mapping
from types import SimpleNamespace

from botocore.httpchecksum import AwsChunkedWrapper
from s3transfer.utils import ReadFileChunk, signal_transferring

from .settings import DeclinedError

_READ_BYTES = 256 << 10  # s3transfer reports progress in such steps
_FRAMING = ("transfer-encoding", "x-amz-trailer", "x-amz-decoded-content-length")


class UploadBody:
    """A part of a managed upload. Reading it reports progress, and rewinding takes that back.

    Over HTTPS, botocore frames it in chunks with the checksum at the end. RDMA carries only the
    bytes, so the same checksum goes in a header.
    """

    def __init__(self, body: object) -> None:
        self._given = body
        self._framing = vars(body) if isinstance(body, AwsChunkedWrapper) else {}
        self._chunk = self._framing.get("_raw", body)
        if not isinstance(self._chunk, ReadFileChunk) or self._chunk.tell():
            raise DeclinedError("handler", "a handler has replaced or read a request's body")
        self.size = len(self._chunk)

    def read_into(self, view: memoryview) -> None:
        signal_transferring(SimpleNamespace(body=self._given), "PutObject")  # as before an attempt
        done = 0
        while done < self.size:
            data = self._read()
            if not data:
                raise DeclinedError("failed")  # the file has shrunk
            view[done : done + len(data)] = data
            done += len(data)

    def _read(self) -> bytes:
        try:
            data: bytes = self._chunk.read(_READ_BYTES)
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
        """Leave the body as botocore gave it to us."""
        self._chunk.seek(0)
        self._chunk.signal_not_transferring()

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
