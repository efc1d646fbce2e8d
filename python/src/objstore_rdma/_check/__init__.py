"""`python -m objstore_rdma check`: which path this host's data takes, and how to fix a fallback.

command has the arguments and the order of the checks, and report their findings. host needs no
node. nodes finds those that answer, sample what may be transferred, and paths transfers it.
"""
