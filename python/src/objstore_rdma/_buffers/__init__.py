"""The program's memory. Only this package and _verbs call C libraries.

memory   Buffers, arrays and tensors as flat bytes at a fixed address.
cuda     GPU memory, through the CUDA driver.
pinning  The pinned host memory that `async_save` reuses.
"""
