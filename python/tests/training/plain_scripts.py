"""Programs that import only boto3 or s3fs.

Usage: plain_scripts.py LIBRARY BUCKET once|fork|repeat
"""

import os
import random
import sys
from pathlib import Path

SIZE = (16 << 20) + 1000


def with_boto3(bucket, name):
    import boto3

    s3 = boto3.resource("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    s3.Bucket(bucket).upload_file(f"{name}.in", name)
    s3.meta.client.download_file(bucket, name, f"{name}.out")


def with_s3fs(bucket, name):
    import s3fs

    fs = s3fs.S3FileSystem()
    fs.put_file(f"{name}.in", f"{bucket}/{name}")
    fs.get_file(f"{bucket}/{name}", f"{name}.out")


def round_trip(library, bucket):
    name, data = str(os.getpid()), random.randbytes(SIZE)
    Path(f"{name}.in").write_bytes(data)
    {"boto3": with_boto3, "s3fs": with_s3fs}[library](bucket, name)
    assert Path(f"{name}.out").read_bytes() == data
    print("finished a round", flush=True)


def main(library, bucket, mode):
    round_trip(library, bucket)
    if mode == "fork":
        child = os.fork()
        round_trip(library, bucket)
        assert child == 0 or os.waitpid(child, 0)[1] == 0
    while mode == "repeat" and not Path("stop").exists():
        round_trip(library, bucket)


if __name__ == "__main__":
    main(*sys.argv[1:])
