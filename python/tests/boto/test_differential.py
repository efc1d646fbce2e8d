"""Runs the same random calls with and without the variable, each in a process of its own."""

import json
import os
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from calls import START


def run(cluster, folder, seed, steps, variables):
    bucket = f"test-{uuid.uuid4().hex[:12]}"
    cluster.s3.create_bucket(Bucket=bucket)
    cluster.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    folder.mkdir()
    command = [sys.executable, "-c", f"{START}\nimport random_program as p; p.main(*sys.argv[1:])"]
    command += [bucket, str(seed), str(steps)]
    done = subprocess.run(
        command, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines(), done.stderr


@pytest.mark.parametrize("scheme", ["http", pytest.param("https", marks=pytest.mark.https)])
@pytest.mark.parametrize(
    ("seed", "steps"),
    [(1, 20), *(pytest.param(seed, 200, marks=pytest.mark.soak) for seed in (1, 2, 3))],
)
def test_a_program_cannot_tell_the_difference(cluster, tmp_path, scheme, seed, steps):
    assert cluster.endpoints[0].startswith(f"{scheme}:")
    variables = {"OBJSTORE_RDMA": "require", "OBJSTORE_STATS": "1"}
    if seed % 2:  # then we send every request of a transfer
        variables["OBJSTORE_ENDPOINTS"] = ",".join(cluster.endpoints[:3])
    with ThreadPoolExecutor(1) as pool:
        plain = pool.submit(run, cluster, tmp_path / "plain", seed, steps, {})
        lines, log = run(cluster, tmp_path / "ours", seed, steps, variables)
    assert len(lines) == steps
    pairs = zip(lines, plain.result()[0], strict=True)
    for ours, other in pairs:
        if ours != other:  # Later steps depend on this one.
            pytest.fail(f"ours:  {ours}\nplain: {other}")

    stats = json.loads(log.partition("objstore-stats: ")[2])
    print(log)
    assert set(stats["http_reasons"]) <= {"call", "small", "refused", "failed"}
    assert "boto3 uses HTTP" not in log  # so only the program's own callbacks and files have failed
    needless = stats["http_bytes"] - stats["http_reasons"]["call"]  # the program's own checks
    assert stats["dc_bytes"] > 2 * needless
