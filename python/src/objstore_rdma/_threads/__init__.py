"""Threads and time. This package knows nothing of S3 or RDMA.

job         The threads of one call. pipeline is a job whose tasks arrive one by one.
deadline    The time by which a call must end.
backoff     When to try something that has failed again.
background  Threads that nothing waits for.
"""
