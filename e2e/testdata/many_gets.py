"""Reads one object from many threads at once, with boto3's own retries: many_gets.py ENDPOINT BUCKET KEY THREADS."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.config import Config

endpoint, bucket, key, threads = *sys.argv[1:4], int(sys.argv[4])
s3 = boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", config=Config(max_pool_connections=threads))
assert s3.meta.config.retries["mode"] == "standard", "this boto3 lacks the retry rules of 2026"
together = threading.Barrier(threads)


def get() -> None:
    together.wait()
    s3.get_object(Bucket=bucket, Key=key)["Body"].read()


with ThreadPoolExecutor(threads) as pool:
    errors = [error for call in [pool.submit(get) for _ in range(threads)] if (error := call.exception())]
if errors:
    sys.exit(f"{len(errors)} of {threads} requests failed: {errors[0]}")
