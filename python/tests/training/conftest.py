"""Fixtures that run scripts, and measure at the nodes how their bytes travel."""

import contextlib
import os
import socket
import subprocess
import urllib.request
from collections import Counter
from pathlib import Path

import botocore.session
import pytest
from launcher import launcher

from harness import wait_until

collect_ignore = ["test_stacks.py"]  # it needs another environment, so it runs only by name


@pytest.fixture(scope="session")
def session_launcher():
    environment = {k: v for k, v in os.environ.items() if not k.startswith("OBJSTORE_")}
    # In its own offline mode, datasets refuses s3:// too. The Hub stays offline.
    environment.update(HF_HUB_OFFLINE="1", HF_DATASETS_OFFLINE="0", HF_UPDATE_DOWNLOAD_COUNTS="0")
    with launcher(environment) as start:
        yield start


@pytest.fixture
def start(session_launcher, tmp_path_factory):
    """`start(*argv, **variables)` returns a Script. A failed test shows the output of each."""
    scripts = []

    def start(*argv, fresh=False, **variables):
        scripts.append(session_launcher(tmp_path_factory.mktemp("script"), argv, variables, fresh))
        return scripts[-1]

    yield start
    for script in scripts:
        script.kill()
        print(script.output())


@pytest.fixture
def run(start):
    """Like `start`, but waits for success and returns the output."""

    def run(*argv, **options):
        script = start(*argv, **options)
        assert script.wait() == 0
        return script.output()

    return run


@pytest.fixture
def carried_by(cluster):
    """A context manager that requires "rdma" to carry 95 % of all bodies, or "http" all of them.

    Listings and error messages count as HTTP bytes too.
    """

    def totals():
        wait_until(lambda: cluster.metric("objstore_s3_requests_in_flight") == 0, "idle nodes")
        http = sum(cluster.metric(f"objstore_s3_{way}_bytes_total") for way in ("sent", "received"))
        return Counter(http=http, rdma=cluster.metric("objstore_s3_rdma_bytes_total"))

    @contextlib.contextmanager
    def carried_by(transport):
        before = totals()
        yield
        moved = totals() - before
        assert moved.total() > 2**19
        share = moved[transport] / moved.total()
        print(f"{transport} carried {share:.2%} of {moved.total():,.0f} bytes")
        assert share >= {"rdma": 0.95, "http": 1}[transport]

    return carried_by


@pytest.fixture(scope="session")
def minio(tmp_path_factory):
    """The URL of a real MinIO that has the cluster's keys and a bucket named "bucket"."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    program = cache / "objstore-e2e/apps/conda/bin/minio"
    if not program.exists():
        pytest.skip("MinIO is missing; run scripts/test-apps-tools")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    endpoint, home = f"http://{address}", tmp_path_factory.mktemp("minio")
    variables = {
        "HOME": str(home),
        "MINIO_ROOT_USER": os.environ["AWS_ACCESS_KEY_ID"],
        "MINIO_ROOT_PASSWORD": os.environ["AWS_SECRET_ACCESS_KEY"],
        "MINIO_UPDATE": "off",
        "MINIO_CALLHOME_ENABLE": "off",
        "MINIO_BROWSER": "off",
    }

    def is_ready():
        assert server.poll() is None
        try:
            with urllib.request.urlopen(f"{endpoint}/minio/health/cluster"):
                return True
        except OSError:
            return False

    command = [program, "server", "--quiet", "--address", address, home / "data"]
    # MinIO must end even if pytest is killed.
    with subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *command], env=variables) as server:
        try:
            wait_until(is_ready, "MinIO")
            s3 = botocore.session.Session().create_client("s3", endpoint_url=endpoint)
            s3.create_bucket(Bucket="bucket")
            yield endpoint
        finally:
            server.kill()
