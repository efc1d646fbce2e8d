"""Threads and time. This package knows nothing of S3 or RDMA.

handover      Keeps signal handlers and finalizers away from the package's locks.
caller        Sends the program's code back to the thread that has handed its work over.
log_handlers  Keeps our threads from waiting for a logging handler that uploads.
job           The threads of one call.
backoff       When to try something that has failed again.

The package restores a context variable with `set`, never with `reset`. Before Python 3.12, a
finalizer can run in the middle of `reset`. If it reads the variable, the interpreter caches the
value that is being removed, and a deadline or a level outlives its block.
"""
