"""Storage for `torch.distributed.checkpoint`.

    dcp.save(state, storage_writer=StorageWriter("s3://bucket/step-100"))
    dcp.load(state, storage_reader=StorageReader("s3://bucket/step-100"))

The format is that of PyTorch's FileSystemWriter, so a downloaded copy loads without this package.
"""

from ._torch.reader import StorageReader
from ._torch.writer import StorageWriter

__all__ = ["StorageReader", "StorageWriter"]
