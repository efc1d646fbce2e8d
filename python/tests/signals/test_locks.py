"""No reentrant lock of the caller stops a call, although other threads do the work."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

RDMA_BYTES = "objstore_s3_rdma_bytes_total"


def run(bucket, *cases):
    command = [sys.executable, Path(__file__).with_name("locking.py"), bucket, *cases]
    subprocess.run(command, env=os.environ | {"OBJSTORE_RDMA": "auto"}, check=True)


def stored(cluster, bucket):
    """Returns the keys of the records that are whole."""
    keys = [item["Key"] for item in cluster.s3.list_objects_v2(Bucket=bucket)["Contents"]]
    bodies = {key: cluster.s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}
    return {key for key in keys if bodies[key].rstrip(b"\0") == key.encode()}


@pytest.mark.parametrize(
    "levels",
    [["DEBUG"], pytest.param(["INFO", "WARNING", "ERROR"], marks=pytest.mark.soak)],
    ids=str,
)
def test_a_logging_handler_stores_its_records(cluster, bucket, levels):
    ways = ["client", "pipe", "file", "put_object"]
    cases = [(w, level, thread) for w in ways for level in levels for thread in ("main", "other")]
    before = cluster.metric(RDMA_BYTES)
    run(bucket, *("handler:" + ":".join(case) for case in cases))
    assert stored(cluster, bucket) == {f"{'-'.join(case)}-{n}" for case in cases for n in (0, 1)}
    assert cluster.metric(RDMA_BYTES) - before >= 2 * len(cases) << 20


@pytest.mark.soak
def test_a_logging_handler_outlasts_warnings_and_finalizers(cluster, bucket):
    ways = ["client", "pipe", "put_object", "upload_fileobj"]
    # At the level DEBUG, plain boto3's upload_fileobj waits for the handler's lock too.
    cases = ["handler_and_finalizer", "handler:upload_fileobj:INFO"]
    run(bucket, *cases, *(f"handler_without_adapter:{way}" for way in ways))
    assert len(stored(cluster, bucket)) == 2 * (len(cases) + len(ways))


def test_a_memory_handler_loses_no_record(cluster, bucket):
    ways = ["client", "pipe", "put_object"]
    run(bucket, *(f"memory_handler:{way}" for way in ways))
    assert stored(cluster, bucket) == {f"memory-{way}-{n}" for way in ways for n in range(3)}


def test_a_handler_overtakes_the_first_call_of_another_thread(cluster, bucket):
    run(bucket, "handler_during_first_call")
    assert stored(cluster, bucket) == {"first", "during"}


def test_callbacks_may_take_the_callers_lock(bucket):
    cases = ["progress", "credentials_function", "refreshable_credentials", "credentials_class"]
    run(bucket, *cases, "warning_hook:client", "warning_hook:file", "handler_with_another_lock")
