"""A client that moves buffers and tensors to and from objstore by RDMA.

Start with Client. The modules safetensors, checkpoint and dataset build on it and need PyTorch.

Inside, _upload, _stream, _download and _batch_plan cut a call into requests, which _job runs.
_transport retries each on the routes that _routes picks. _attempt sends it once, on a channel from
_pool and with memory from _registry, whose PCIe ordering _ordering chooses. _kept has the keys of
buffers that stay registered, and _gpu_paths knows which adapters reach a GPU. _rails opens the
ports, _prober tests them, and _ports knows which of them reach a node.
_fsspec, _s3fs_class and _boto3 serve other libraries when OBJSTORE_RDMA is set.
Only _memory, _cuda, _verbs and _fsspec.libc call C libraries.
"""

from typing import TYPE_CHECKING

from ._deadline import deadline
from ._encryption import Encryption
from ._stream import UploadStream
from ._types import BatchEntry, BatchResult, ObjectInfo, Progress, Stats, TemporaryCredentials
from .client import Client
from .errors import (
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
