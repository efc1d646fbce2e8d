"""read_back.py TRANSPORT FILE KEY: reads an object in several ways, and prints which were wrong.

The buffer is compared while it is still registered, because deregistering makes late writes land.
"""

import sys
from pathlib import Path

from objstore_rdma import BatchEntry, Client

transport, file, key = sys.argv[1:]
body = Path(file).read_bytes()
third = len(body) // 3
parts = [BatchEntry(key, offset=i * third, length=third, at=i * third) for i in (2, 0, 1)]


def is_right(client, read, want):
    buffer = bytearray(len(want))
    with client.register(buffer):
        read(buffer)
        return buffer == want


with Client(transport=transport, devices="mlx5_0", require_rdma=True) as client:
    client.get_into("bucket", key, bytearray(len(body)))  # the first GET to a target is read back
    reads = {
        "get": (lambda buffer: client.get_into("bucket", key, buffer), body),
        "range": (lambda buffer: client.get_into("bucket", key, buffer, 7), body[7:third]),
        "batch": (lambda buffer: client.get_batch("bucket", parts, buffer), body[: 3 * third]),
    }
    print(*(name for name, (read, want) in reads.items() if not is_right(client, read, want)))
