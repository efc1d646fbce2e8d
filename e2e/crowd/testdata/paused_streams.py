"""Opens 32 ranges of an object, reads 1 MiB of each, pauses for 30 s, and reads on.

Every byte is compared with a file.
"""

import sys
import time
from pathlib import Path

import boto3
from botocore.config import Config

MIB = 1 << 20
STREAMS = 32
LENGTH = 16 * MIB  # more than the sockets' buffers take

endpoint, bucket, key, file = sys.argv[1:]
expected = Path(file).read_bytes()
s3 = boto3.client("s3", endpoint_url=endpoint, config=Config(max_pool_connections=STREAMS))

streams = {}


def read(start: int, offset: int) -> None:
    """Checks the next MiB of a stream, which may come in shorter pieces."""
    at, end = start + offset, start + offset + MIB
    while at < end:
        piece = streams[start].read(end - at)
        assert piece and piece == expected[at : at + len(piece)], f"wrong data at {at}"
        at += len(piece)


for start in range(0, STREAMS * MIB, MIB):
    streams[start] = s3.get_object(Bucket=bucket, Key=key, Range=f"bytes={start}-{start + LENGTH - 1}")["Body"]
    read(start, 0)
time.sleep(30)
# The streams take turns, so that none pauses for longer on a slow machine.
for offset in range(MIB, LENGTH, MIB):
    for start in streams:
        read(start, offset)
assert not any(body.read() for body in streams.values()), "a stream is too long"
