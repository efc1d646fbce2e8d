"""The uploads behind files that are open for writing."""

from __future__ import annotations

from typing import Protocol

from s3fs import S3File

from .._config import MIN_PART_BYTES
from .._transfer.stream import UploadStream
from .transfers import Location, as_write_errors, chunks


class Sink(Protocol):
    """An upload that is invisible until its commit."""

    def write(self, data: memoryview) -> None: ...

    def commit(self) -> str | None:
        """Store the object, and return its version ID."""

    def abort(self) -> None: ...


class ClientSink:
    """Uploads through the Client, and takes its buffers only at the first write.

    An append starts with the location's version, and fails if that has been replaced.
    """

    def __init__(self, location: Location, mode: str) -> None:
        self._location = location
        self._mode = mode
        self._upload: UploadStream | None = None

    def write(self, data: memoryview) -> None:
        with as_write_errors(self._location, exclusive=self._mode == "xb"):
            self._started().write(data)

    def commit(self) -> str | None:
        with as_write_errors(self._location, exclusive=self._mode == "xb"):
            return self._started().commit().version_id

    def abort(self) -> None:
        if self._upload is not None:
            self._upload.abort()

    def _started(self) -> UploadStream:
        if self._upload is not None:
            return self._upload
        location, old = self._location, self._location.version
        self._upload = location.client.open_upload(
            location.bucket,
            location.key,
            overwrite=self._mode == "wb" or old is not None,
            if_match=old.etag if old else None,
            headers=location.headers,
        )
        if old is not None and old.size >= MIN_PART_BYTES:
            self._upload._start_with(old)
        elif old is not None:  # too small for a part of its own
            for chunk in chunks(location.pin()):
                self._upload.write(chunk)
        return self._upload


class S3fsSink:
    """Uploads through s3fs, for options that the Client lacks."""

    def __init__(self, file: S3File) -> None:
        self._file = file
        file._unclosable = True  # its finalizer would commit

    def write(self, data: memoryview) -> None:
        self._file.write(data)

    def commit(self) -> str | None:
        file = self._file
        if "x" in file.mode:
            file.s3_additional_kwargs["IfNoneMatch"] = "*"
        if file.tell() == 0:  # s3fs stores an empty file with these options alone
            file.kwargs = file.s3_additional_kwargs
        file.flush(force=True)
        version_id: str | None = file.version_id
        return version_id

    def abort(self) -> None:
        self._file.discard()
