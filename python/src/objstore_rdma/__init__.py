"""A client that moves buffers and tensors to and from objstore by RDMA.

Start with Client. The modules safetensors, checkpoint and dataset build on it and need PyTorch.

Inside, _upload, _stream, _download and _batch_plan cut a call into requests, which _job runs.
_transport retries each on the routes that _routes picks. _attempt sends it once, on a channel from
_pool and with memory from _registry, whose PCIe ordering _ordering chooses. _kept has the keys of
buffers that stay registered, and _gpu_paths knows which adapters reach a GPU.
Only _memory, _cuda and _verbs call C libraries.
"""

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
    "UploadStream",
    "deadline",
]
