"""What the PyTorch modules share.

folder              s3:// paths
tensors             the raw bytes of a tensor in memory and in an object
loader              ranged reads into tensors, with bounded scratch memory
archive             the `torch.save` framing of one tensor
safetensors_header  the safetensors header
index               where a checkpoint's values are, from `.metadata` or safetensors headers
values              restricted loading of pickled values
staging             the copy that `async_save` writes
commit              atomic replacement of a checkpoint
reader, writer      the classes of `objstore_rdma.checkpoint`
"""
