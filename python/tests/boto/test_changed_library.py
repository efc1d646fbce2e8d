"""A release that has renamed a private attribute. Each case runs on a copy of the real source."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import s3transfer
from calls import MIB, START

PROGRAM = f"""{START}
import boto3, calls, os
s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
calls.round_trip(s3, sys.argv[1], os.urandom(2 * calls.MIB))
print(s3._make_request.__module__, vars(boto3.s3.inject.inject_s3_transfer_methods))
from objstore_rdma._check import host, report
host.check_boto3(report.Report(as_json=False))
"""


def run(bucket, folder, new_name):
    source = Path(s3transfer.__file__).parent
    copy = shutil.copytree(source, folder / "s3transfer", ignore=shutil.ignore_patterns("*.pyc"))
    for file in copy.glob("*.py"):
        file.write_text(file.read_text().replace("_amount_read", new_name))
    variables = {"OBJSTORE_RDMA": "require", "OBJSTORE_STATS": "1"}
    variables["PYTHONPATH"] = f"{folder}:{os.environ['PYTHONPATH']}"
    command = [sys.executable, "-c", PROGRAM, bucket]
    done = subprocess.run(
        command, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    log, _, stats = done.stderr.partition("objstore-stats: ")
    return done.stdout, log, json.loads(stats)["dc_bytes"]


def test_the_program_works_by_http_and_says_why(bucket, tmp_path):
    output, log, rdma_bytes = run(bucket, tmp_path, "_bytes_read")
    cause = "lacks s3transfer.utils.ReadFileChunk._amount_read"
    assert (log.count("boto3 uses HTTP"), cause in log, rdma_bytes) == (1, True, 0)
    untouched, finding, fix = output.splitlines()
    assert untouched == "botocore.client {}"
    assert finding.startswith("FAILED  boto3")
    assert cause in finding
    assert "upgrade objstore-rdma" in fix


def test_an_unchanged_copy_uses_rdma(bucket, tmp_path):
    output, log, rdma_bytes = run(bucket, tmp_path, "_amount_read")
    assert (log, rdma_bytes) == ("", 4 * MIB)
    assert "ok      boto3" in output
