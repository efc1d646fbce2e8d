"""Compares the client's CPU time for boto3's calls with and without OBJSTORE_RDMA.

Run it with `make bench-python`. The time is that of all threads except the emulated adapter's. That
adapter pins no memory. boto3 has its default settings, no TLS, and files in the page cache.
"""

import os
import statistics
import tempfile
import time
from functools import partial
from pathlib import Path

import boto3
import boto3.s3.inject
from client_cpu import adapter_seconds

from harness import Cluster
from objstore_rdma._boto3 import hooks

BUCKET, KEY = "boto3-transfers", "object"
SIZE = 128 << 20
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))


def cpu_ms(call, s3):
    adapter, process = adapter_seconds(), time.process_time()
    call(s3)
    return 1000 * ((time.process_time() - process) - (adapter_seconds() - adapter))


def main(folder):
    cluster, data = Cluster.from_environment(), os.urandom(SIZE)
    source, target = folder / "source", folder / "target"
    source.write_bytes(data)
    cluster.s3.create_bucket(Bucket=BUCKET)
    plain = boto3.Session().client("s3", endpoint_url=cluster.endpoints[0])
    os.environ["OBJSTORE_RDMA"] = "require"
    hooks.install(boto3.s3.inject)  # it affects only new clients
    ours = boto3.Session().client("s3", endpoint_url=cluster.endpoints[0])
    received = []

    def upload_fileobj(s3):
        with source.open("rb") as file:
            s3.upload_fileobj(file, BUCKET, KEY)

    def download_fileobj(s3):
        with target.open("wb") as file:
            s3.download_fileobj(BUCKET, KEY, file)

    def get_range(s3):
        response = s3.get_object(Bucket=BUCKET, Key=KEY, Range=f"bytes=0-{SIZE - 1}")
        received.append(response["Body"].read())

    def put_file(s3):
        with source.open("rb") as file:
            s3.put_object(Bucket=BUCKET, Key=KEY, Body=file)

    def put_pieces(size, s3):
        for start in range(0, min(SIZE, 200 * size), size):
            s3.put_object(Bucket=BUCKET, Key="piece", Body=data[start : start + size])

    calls = {
        "put_object of bytes": lambda s3: s3.put_object(Bucket=BUCKET, Key=KEY, Body=data),
        "put_object of a file": put_file,
        "put_object, 1 MiB at a time": partial(put_pieces, 1 << 20),
        "put_object, only 200 of 4 KiB": partial(put_pieces, 4 << 10),
        "upload_file": lambda s3: s3.upload_file(str(source), BUCKET, KEY),
        "upload_fileobj": upload_fileobj,
        "download_file": lambda s3: s3.download_file(BUCKET, KEY, str(target)),
        "download_fileobj": download_fileobj,
        "get_object with a range": get_range,
    }
    print(f"boto3 {boto3.__version__}. Target for upload_file and download_file: at most 0.4.")
    print(f"\n| {SIZE >> 20} MiB | CPU ms of boto3 | With RDMA | Ratio |\n|---|---|---|---|")
    for name, call in calls.items():
        samples = {plain: [], ours: []}
        for _ in range(ROUNDS + 1):  # the first round only warms up
            for s3, costs in samples.items():
                costs.append(cpu_ms(call, s3))
                if target.exists():
                    received.append(target.read_bytes())
                    target.unlink()
                assert name.startswith(("upload", "put")) or received.pop() == data
        before, after = (statistics.median(costs[1:]) for costs in samples.values())
        print(f"| {name} | {before:.0f} | {after:.0f} | {after / before:.2f} |")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        main(Path(name))
