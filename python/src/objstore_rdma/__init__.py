"""A client that moves buffers and tensors to and from objstore by RDMA.

Start with Client. The modules safetensors, checkpoint and dataset build on it and need PyTorch.

A subpackage imports only those above it in this list:

_threads   Threads, deadlines and cancellation.
_buffers   Host and GPU memory.
_verbs     libibverbs.
_rdma      The ports and memory keys that a client holds.
_net       Carries one request to some node.
_transfer  Cuts a call of Client into requests.
_torch     Checkpoints and models.
_fsspec    s3:// paths, when OBJSTORE_RDMA is set.
_boto3     boto3, likewise.
_check     The command that checks a host.

Pickles name _config and the modules that define public names, so those must not move.
"""

from typing import TYPE_CHECKING

from ._deadline import deadline
from ._encryption import Encryption
from ._stream import UploadStream
from ._types import BatchEntry, BatchResult, ObjectInfo, Progress, Stats, TemporaryCredentials
from .client import Client
from .errors import (
    ClusterMismatchError,
    CredentialsError,
    DeadlineError,
    Error,
    FallbackWarning,
    MemlockError,
    NotFoundError,
    PreconditionError,
    ProtocolError,
    RDMAUnavailableError,
    RevocationError,
    S3Error,
    UnavailableError,
    UnreadableCheckpointError,
)

__all__ = [
    "BatchEntry",
    "BatchResult",
    "Client",
    "ClusterMismatchError",
    "CredentialsError",
    "DeadlineError",
    "Encryption",
    "Error",
    "FallbackWarning",
    "MemlockError",
    "NotFoundError",
    "ObjectInfo",
    "PreconditionError",
    "Progress",
    "ProtocolError",
    "RDMAUnavailableError",
    "RevocationError",
    "S3Error",
    "Stats",
    "TemporaryCredentials",
    "UnavailableError",
    "UnreadableCheckpointError",
    "UploadStream",
    "deadline",
]

# iter_weights needs PyTorch, so it is imported on first use and is not in __all__.
if TYPE_CHECKING:
    from .safetensors import iter_weights as iter_weights
else:

    def __getattr__(name: str) -> object:
        if name != "iter_weights":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from .safetensors import iter_weights

        return iter_weights
