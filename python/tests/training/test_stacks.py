"""Runs the rows of "Does my stack get RDMA?" whose programs have their own environment.

TestPythonStacks names this file, and sets OBJSTORE_RDMA before Python starts.
"""

import contextlib
import tempfile
from pathlib import Path

import pytest
import table
from programs import STACKS_ROWS


@pytest.fixture(autouse=True)
def offline(monkeypatch, tmp_path):
    """Turns off the programs' telemetry, and keeps Ray on the loopback address."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    monkeypatch.setenv("HF_HUB_DISABLE_TELEMETRY", "1")
    monkeypatch.setenv("RAY_USAGE_STATS_ENABLED", "0")
    monkeypatch.setenv("RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER", "0")  # also applies to Linux
    # Without this file, Ray asks the clouds' metadata services where it runs, even with usage
    # statistics turned off.
    Path.home().joinpath("ray_bootstrap_config.yaml").write_text("{}")
    # Without a region, Polars asks AWS for the bucket's.
    monkeypatch.setenv("AWS_REGION", "us-east-1")


@contextlib.contextmanager
def local_ray():
    import ray

    # The path of a socket has at most 107 bytes, which is too few for pytest's folders.
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as folder,
        ray.init(
            "local",
            num_cpus=2,
            object_store_memory=2**28,
            include_dashboard=False,
            _temp_dir=folder,
        ) as context,
    ):
        assert context.address_info["node_ip_address"] == "127.0.0.1"
        yield


@pytest.mark.parametrize("name", STACKS_ROWS)
def test_a_row_is_true(cluster, carried_by, monkeypatch, tmp_path, name):
    monkeypatch.chdir(tmp_path)
    with local_ray() if name.startswith("Ray") else contextlib.nullcontext():
        table.check(name, STACKS_ROWS[name], cluster, carried_by)
