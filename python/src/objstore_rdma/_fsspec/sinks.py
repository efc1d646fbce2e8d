"""The uploads behind files that are open for writing."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from s3fs import S3File

from .._buffers.memory import Memory
from .._config import MIN_PART_BYTES
from .._transfer.object_headers import ObjectHeaders
from .._transfer.part_writer import PartWriter
from .transfers import Location, as_write_errors, chunks


class ClientSink:
    """Uploads through the Client, and takes its buffers only at the first write.

    An append starts with the location's version, and fails if that has been replaced.
    """

    def __init__(self, location: Location, mode: str) -> None:
        self._location = location
        self._mode = mode
        self._upload: PartWriter | None = None

    def write(self, pieces: Sequence[Memory]) -> None:
        with as_write_errors(self._location, exclusive=self._mode == "xb"):
            self._started().write(pieces)

    def commit(self, last: Sequence[Memory]) -> str | None:
        with as_write_errors(self._location, exclusive=self._mode == "xb"):
            return self._started().commit(last).version_id

    def abort(self) -> None:
        if self._upload is not None:
            self._upload.abort()

    def _started(self) -> PartWriter:
        if self._upload is not None:
            return self._upload
        location, old = self._location, self._location.version
        client, overwrite = location.client, self._mode == "wb" or old is not None
        headers = ObjectHeaders.of(
            client._config,
            location.headers,
            overwrite=overwrite,
            if_match=old.etag if old else None,
        )
        self._upload = PartWriter(client._open(), location.bucket, location.key, headers)
        if old is not None and old.size >= MIN_PART_BYTES:
            self._upload.copy_parts(old)
        elif old is not None:  # too small for a part of its own
            for chunk in chunks(location.pin()):
                self._upload.write([Memory.of(chunk, writable=False)])
        return self._upload


class S3fsSink:
    """Uploads through s3fs, for options that the Client lacks."""

    def __init__(self, file: S3File) -> None:
        self._file = file
        file._unclosable = True  # its finalizer would commit

    def write(self, pieces: Sequence[Memory]) -> None:
        for piece in pieces:
            self._file.write(piece.view)

    def commit(self, last: Sequence[Memory]) -> str | None:
        self.write(last)
        file = self._file
        if "x" in file.mode:
            file.s3_additional_kwargs["IfNoneMatch"] = "*"
        if file.tell() == 0:  # s3fs stores an empty file with these options alone
            file.kwargs = file.s3_additional_kwargs
        file.flush(force=True)
        version_id: str | None = file.version_id
        return version_id

    def abort(self) -> None:
        with suppress(Exception):  # the parts stay invisible, and the first error matters
            self._file.discard()
