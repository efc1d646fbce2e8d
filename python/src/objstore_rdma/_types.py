"""The values that a Client takes and returns."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus

from .errors import Error, NotFoundError, PreconditionError, S3Error, UnavailableError

Progress = Callable[[int, int], object]
"""Called with the bytes done and the total, from any thread, one call at a time."""


@dataclass(frozen=True)
class ObjectInfo:
    """One version of an object. Pass it as `version` to read exactly that one."""

    key: str
    size: int
    etag: str
    version_id: str | None = None


@dataclass(frozen=True)
class BatchEntry:
    """`length` bytes of an object from `offset`, to be written at byte `at` of the buffer.

    The defaults are the rest of the object, and the next multiple of 64 after the previous body.
    """

    key: str
    offset: int = 0
    length: int | None = None
    at: int | None = None
    version_id: str | None = None
    if_match: str | None = None


@dataclass(frozen=True)
class BatchResult:
    """The outcome of one entry. Its body is the `length` bytes at `at`; `size` is the object's."""

    key: str
    status: int
    code: str = ""
    message: str = ""
    etag: str = ""
    version_id: str | None = None
    size: int = 0
    at: int = 0
    length: int = 0

    @property
    def ok(self) -> bool:
        """Whether the entry succeeded."""
        return self.status == HTTPStatus.OK

    def check(self) -> None:
        """Raise the entry's error, if it has one."""
        if not self.ok:
            raise error_for(repr(self.key), self.status, self.code, self.message)


@dataclass(frozen=True)
class Stats:
    """What a Client has done in this process. `fallbacks` counts requests by reason.

    Adapters moved `gpu_direct_bytes` straight to or from GPU memory. The client copied
    `gpu_staged_bytes` through host memory. The transports' counts include both.
    """

    dc_bytes: int = 0
    rc_bytes: int = 0
    http_bytes: int = 0
    retries: int = 0
    fallbacks: dict[str, int] = field(default_factory=dict)
    gpu_direct_bytes: int = 0
    gpu_staged_bytes: int = 0


@dataclass(frozen=True)
class TemporaryCredentials:
    """What a `credentials` function returns. `expires` needs a time zone; None is never."""

    access_key: str
    secret_key: str = field(repr=False)
    session_token: str | None = field(default=None, repr=False)
    expires: datetime | None = None


def error_for(subject: str, status: int, code: str, message: str) -> Error:
    """Return the exception for an S3 status."""
    text = printable(f"{subject}: {status} {code}: {message}")
    if status == HTTPStatus.NOT_FOUND:
        return NotFoundError(text, status, code)
    if status == HTTPStatus.PRECONDITION_FAILED:
        return PreconditionError(text, status, code)
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        return UnavailableError(text)
    return S3Error(text, status, code)


def printable(text: str) -> str:
    """Escape control characters. Servers repeat keys in messages, which end up in terminals."""
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
