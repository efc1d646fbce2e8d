"""The package's exceptions and warnings.

Each can be pickled and built from a message alone, because PyTorch passes exceptions between
processes in both ways.
"""

from __future__ import annotations


class Error(Exception):
    """The base of this package's exceptions. Bad arguments raise TypeError or ValueError."""


class S3Error(Error):
    """The store refused a request."""

    def __init__(self, message: str, status: int = 0, code: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.code = code


class NotFoundError(S3Error):
    """The bucket, key or version does not exist."""


class UnreadableCheckpointError(S3Error):
    """A checkpoint or model is there, but lacks files, has another format, or is ambiguous."""


class PreconditionError(S3Error):
    """The object changed during a read, or exists although `overwrite` is false."""


class UnavailableError(Error):
    """No node served the request. A write that raises this may still take effect."""


class DeadlineError(UnavailableError):
    """The call's deadline passed. This says nothing about whether an object exists."""


class CredentialsError(Error):
    """There are no valid credentials, so the request was not sent."""


class ClusterMismatchError(Error):
    """The endpoints lead to different clusters, so the request was not sent."""


class ProtocolError(Error):
    """A response is malformed or contradicts its request."""


class RDMAUnavailableError(Error):
    """RDMA cannot carry a transfer. `reason` is a short label, such as `no_device`."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class MemlockError(Error):
    """The limit on locked memory is too low to register a buffer."""

    reason = "memlock"


class RevocationError(Error):
    """The adapter could not revoke access to a buffer. Do not use that buffer again."""


class FallbackWarning(RuntimeWarning):
    """A transfer took a slower path than direct RDMA."""
