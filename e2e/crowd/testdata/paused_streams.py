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
LENGTH = 24 * MIB  # more than the sockets' buffers take

endpoint, bucket, key, file = sys.argv[1:]
expected = Path(file).read_bytes()
s3 = boto3.client("s3", endpoint_url=endpoint, config=Config(max_pool_connections=STREAMS))

streams = {}
for start in range(0, STREAMS * MIB, MIB):
    streams[start] = s3.get_object(Bucket=bucket, Key=key, Range=f"bytes={start}-{start + LENGTH - 1}")["Body"]
    assert streams[start].read(MIB) == expected[start : start + MIB], f"wrong data at {start}"
time.sleep(30)
for start, body in streams.items():
    assert body.read() == expected[start + MIB : start + LENGTH], f"wrong data after {start + MIB}"
