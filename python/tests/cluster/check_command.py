"""Runs `python -m objstore_rdma check`, and reads its findings."""

import json
import os
import subprocess
import sys

COMMAND = [sys.executable, "-m", "objstore_rdma", "check", "--json", "--timeout=30"]


class Result:
    def __init__(self, status, output):
        document = json.loads(output)
        assert document["exit_status"] == status
        self.status, self.findings = status, document["findings"]
        print(*self.findings, sep="\n", file=sys.stderr)

    def says(self, status, check, *texts):
        found = [str(f) for f in self.findings if (f["status"], f["check"]) == (status, check)]
        return any(all(text in finding for text in texts) for finding in found)

    def paths(self, check="path"):
        return [(f["direction"], f.get("path")) for f in self.findings if f["check"] == check]


def check_in_new_process(*arguments, **variables):
    done = subprocess.run(
        [*COMMAND, *arguments], env=os.environ | variables, capture_output=True, check=False
    )
    assert b"Traceback" not in done.stderr
    return Result(done.returncode, done.stdout)


def contents(cluster, bucket):
    listing = cluster.s3.list_object_versions(Bucket=bucket)
    listing |= cluster.s3.list_multipart_uploads(Bucket=bucket)
    return [
        item for kind in ("Versions", "DeleteMarkers", "Uploads") for item in listing.get(kind, [])
    ]
