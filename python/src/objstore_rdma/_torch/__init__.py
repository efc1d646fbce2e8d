"""What the PyTorch modules share.

folder              s3:// paths
locate              which checkpoint a path means, and whether there is none
tensors             the raw bytes of a tensor in memory and in an object
reads               background requests for many objects
loader              ranged reads into tensors, with bounded scratch memory
quantization        the scales that a conversion must not lose
archive             the `torch.save` framing of one tensor
safetensors_header  the safetensors header
model               the files of a Hugging Face model
index               where a checkpoint's values are, from `.metadata` or safetensors headers
values              restricted loading of pickled values
staging             the copy that `async_save` writes
commit              atomic replacement of a checkpoint
reader, writer      the classes of `objstore_rdma.checkpoint`
"""

import torch

if tuple(map(int, torch.__version__.split(".")[:2])) < (2, 6):
    raise ImportError(
        f"objstore-rdma needs PyTorch 2.6 or later, and this is {torch.__version__}, in which a "
        "checkpoint can run code despite weights_only (CVE-2025-32434)"
    )
