"""An s3fs that the package cannot extend. Each case is a new process."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from proxy import as_other_store, proxy

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
OLD_PYTHON = CACHE / "objstore-e2e/apps/old-s3fs/bin/python"  # from `test-apps-tools stacks`
FAULTS = {
    "real": ("", "s3fs 2023.6.0 is too old"),
    "old": ("s3fs.__version__ = '2024.9.0'", "s3fs 2024.9.0 is too old"),
    "changed": (
        "s3fs.S3FileSystem._ls = lambda self, path, newer=0: None",
        "lacks s3fs.core.S3FileSystem._ls(path, detail, refresh, versions)",
    ),
}
# It finds the class as fsspec does by the entry point, and then extends s3fs as the hook does.
START = """if True:
    import fsspec, s3fs, sys
    from fsspec.core import OpenFile
    def state():
        return [dict(vars(c)) for c in (type(s3fs.S3FileSystem), s3fs.S3FileSystem, OpenFile)]
    {fault}
    before = state()
    fsspec.register_implementation("s3", "_objstore_fsspec.S3FileSystem", clobber=True)
    chosen = fsspec.get_filesystem_class("s3")
    from objstore_rdma._fsspec import s3fs_class
    s3fs_class.install(s3fs)
"""


def run(fault, program, mode, *arguments, python=sys.executable):
    command = [python, "-c", START.format(fault=fault) + program, *arguments]
    variables = os.environ | {"OBJSTORE_RDMA": mode}
    if python == OLD_PYTHON:  # Its botocore does not read AWS_ENDPOINT_URL.
        variables["FSSPEC_S3_ENDPOINT_URL"] = os.environ["AWS_ENDPOINT_URL"]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout, done.stderr


@pytest.mark.parametrize("name", ["old", "changed", pytest.param("real", marks=pytest.mark.soak)])
def test_auto_leaves_it_as_it_is_and_says_why(bucket, name):
    program = """
    assert chosen is s3fs.S3FileSystem and state() == before
    with fsspec.open(sys.argv[1], "wb") as file:
        file.write(b"data")
    assert s3fs.S3FileSystem().cat(sys.argv[1]) == b"data"
    from objstore_rdma._check import host, report
    host.check_plugin(report.Report(as_json=False))
    """
    fault, cause = FAULTS[name]
    python = OLD_PYTHON if name == "real" else sys.executable
    output, log = run(fault, program, "auto", f"s3://{bucket}/key", python=python)
    assert output.startswith("FAILED  fsspec")
    assert log.startswith("s3fs uses HTTP")
    assert (cause in output, cause in log, log.count("\n")) == (True, True, 1)


def test_require_refuses_only_what_may_be_objstore(cluster):
    program = """
    import objstore_rdma, socket
    def is_refused(**options):
        try:
            fsspec.filesystem("s3", **options)
        except objstore_rdma.RDMAUnavailableError as error:
            return "2024.9.0 is too old" in str(error)
    assert is_refused() and is_refused() and is_refused(endpoint_url=sys.argv[1])
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        assert is_refused(endpoint_url=f"http://127.0.0.1:{dead.getsockname()[1]}")
    assert is_refused(anon=True) is None
    assert is_refused(client_kwargs={"endpoint_url": sys.argv[2]}) is None
    """
    with proxy(cluster.endpoints[0], as_other_store, probe=as_other_store) as other:
        run(FAULTS["old"][0], program, "require", cluster.endpoints[1], other)


def test_a_far_newer_version_is_extended():
    program = """
    assert type(s3fs.S3FileSystem()) is chosen is not s3fs.S3FileSystem
    """
    assert run("s3fs.__version__ = '2099.1.0'", program, "require") == ("", "")
