"""Stores an object whose bytes arrive in many writes."""

from __future__ import annotations

import weakref

from ._threads import handover
from ._transfer.spool import Sink, Spool, fail_clean_exit
from ._types import ObjectInfo


class UploadStream:
    """An object that is written piece by piece. Get one from Client.open_upload.

    Only `commit`, or the end of a `with` block without an exception, creates the object. An
    exception in `write` aborts the upload, so an object never lacks a piece. Calls from several
    threads take turns. A forked child can neither use nor abort its parent's stream.
    """

    def __init__(self, writer: Sink[ObjectInfo], key: str = "") -> None:
        self._key = key
        self._aborted = False  # by the caller
        self._spool = Spool(writer, key, handover.level())
        # Not at exit, when another handler may still commit. The stubs lack this property.
        weakref.finalize(self, self._spool.abort, "was aborted").atexit = False  # type: ignore[misc]

    @property
    def closed(self) -> bool:
        """Whether the upload has been committed or aborted, or has failed."""
        return self._spool.state != "is open"

    def write(self, buffer: object) -> int:
        """Append a buffer, array or tensor, and return its size in bytes.

        The buffer may be reused on return. Parts are sent in the background, so a failure may be
        raised by a later `write`, or by `commit`.
        """
        try:
            return self._spool.write(buffer)
        except BaseException:
            self._spool.abort("has failed")
            raise

    def commit(self) -> ObjectInfo:
        """Create the object, which is durable on return. Further calls return the same result."""
        return self._spool.commit()

    def abort(self) -> None:
        """Discard the upload. This does nothing if the stream is closed."""
        self._aborted = True
        self._spool.abort("was aborted")

    def __enter__(self) -> UploadStream:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        if kind is not None:
            if not self._aborted and self._spool.state in ("is open", "has failed"):
                fail_clean_exit(error, self._key)
            self.abort()
        elif not (self._aborted or self._spool.state == "belongs to the parent process"):
            self.commit()
