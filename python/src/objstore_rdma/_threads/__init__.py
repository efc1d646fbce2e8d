"""Threads and time. This package knows nothing of S3 or RDMA.

handover      Keeps signal handlers and finalizers away from the package's locks.
caller        Sends the program's code back to the thread that has handed its work over.
log_handlers  Keeps our threads from waiting for a logging handler that uploads.
job           The threads of one call.
backoff       When to try something that has failed again.
"""
