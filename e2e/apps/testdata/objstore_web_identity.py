"""Stores an object, runs a command that ends the session, and reads the object."""

import subprocess
import sys

from objstore_rdma import Client

bucket, key, *end_sessions = sys.argv[1:]
with Client(transport="http") as client:
    client.put_bytes(bucket, key, b"weights")
    subprocess.run(end_sessions, check=True)
    assert client.get_bytes(bucket, key) == b"weights"
