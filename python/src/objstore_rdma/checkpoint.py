"""Storage for `torch.distributed.checkpoint`.

    dcp.save(state, storage_writer=StorageWriter("s3://bucket/step-100"))
    dcp.load(state, storage_reader=StorageReader("s3://bucket/step-100"))

The format is that of PyTorch's FileSystemWriter, so a downloaded copy loads without this package.
"""

from ._buffers import pinning
from ._torch.reader import StorageReader
from ._torch.writer import StorageWriter

__all__ = ["StorageReader", "StorageWriter", "release_pinned_memory"]


def release_pinned_memory() -> None:
    """Gives back the host memory that `async_save` keeps pinned for the next save.

    A running save is not affected, and frees the memory when it ends.
    """
    pinning.release()
