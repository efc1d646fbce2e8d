"""A client that moves buffers and tensors to and from objstore by RDMA."""
