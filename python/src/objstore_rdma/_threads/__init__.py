"""Threads and time. This package knows nothing of S3 or RDMA.

handover    Keeps signal handlers and finalizers away from the package's locks.
job         The threads of one call.
backoff     When to try something that has failed again.
"""
