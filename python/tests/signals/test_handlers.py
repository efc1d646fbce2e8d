"""Signal handlers and finalizers may use the package, wherever they interrupt it."""

import os
import random
import subprocess
import sys
from pathlib import Path

import pytest

KINDS = [
    *("get_into", "get_registered", "put_from", "stream", "small_calls", "new_client"),
    *("file_read", "file_write", "shared_log", "fsspec_calls"),
    *("boto3_range", "boto3_files", "checkpoint", "model"),
]
SOAK = [pytest.param(25, marks=pytest.mark.soak)] * 3  # each has a new seed


def run(mode, bucket, count):
    seed = os.environ.get("E2E_SEED") or str(random.randrange(1 << 32))
    print(f"E2E_SEED={seed}")
    command = [sys.executable, Path(__file__).with_name("interrupted.py"), mode, bucket, seed]
    variables = os.environ | {"OBJSTORE_RDMA": "require", "OBJSTORE_STATS": "1"}
    output = subprocess.check_output([*command, str(count), *KINDS], env=variables, text=True)
    assert int(output.split()[-1]) >= count * len(KINDS)


@pytest.mark.parametrize("count", [1, *SOAK])
def test_a_handler_saves_during_any_call(bucket, count):
    run("signals", bucket, count)


@pytest.mark.parametrize("count", [1, *SOAK])
def test_a_handler_saves_and_ends_any_call(bucket, count):
    run("interrupts", bucket, count)


@pytest.mark.parametrize("count", [1, *SOAK])
def test_a_finalizer_saves_during_any_call(bucket, count):
    run("finalizers", bucket, count)
