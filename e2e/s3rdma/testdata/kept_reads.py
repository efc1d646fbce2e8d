"""kept_reads.py FILE KEY: reads an object by GET and by batch into a registered buffer, three times.

It fails if a read is wrong or does not use DC.
"""

import sys
from pathlib import Path

from objstore_rdma import Client

file, key = sys.argv[1:]
body = Path(file).read_bytes()
buffer = bytearray(len(body))

with Client(devices="mlx5_0", require_rdma=True) as client, client.register(buffer):
    for read, what in [(client.get_into, key), (client.get_batch, [key])] * 3:
        buffer[:] = bytes(len(body))
        read("bucket", what, buffer)
        assert buffer == body
    assert client.stats().dc_bytes == 6 * len(body), client.stats()
