"""Real libraries save and load through the installed plug-in, selected only by the variable."""

import os
import re
import signal
import threading
from pathlib import Path

import pytest
import workloads

from harness import wait_until
from proxy import RAIL, proxy

SCRIPT = workloads.__file__
AUTO = {"OBJSTORE_RDMA": "auto"}
ALL = list(workloads.WORKLOADS)


def each_workload(without=()):
    return pytest.mark.parametrize("name", [name for name in ALL if name not in without])


@pytest.fixture
def url(bucket):
    return f"s3://{bucket}/job"


@each_workload()
def test_values_are_saved_and_loaded_by_rdma(run, carried_by, url, name):
    with carried_by("rdma"):
        output = run(SCRIPT, name, "round", url, 1, **AUTO)
    assert not re.search("FallbackWarning|never closed|discards|Traceback|Unclosed", output)


@each_workload()
def test_values_are_the_same_as_with_s3fs(run, carried_by, url, name):
    variables = {"http": {}, "rdma": AUTO}
    for seed, writer, reader in [(1, "http", "rdma"), (2, "rdma", "http")]:
        with carried_by(writer):
            run(SCRIPT, name, "save", url, seed, **variables[writer])
        with carried_by(reader):
            run(SCRIPT, name, "load", url, seed, **variables[reader])


@pytest.mark.parametrize("name", ["lightning", "dcp", "datasets_disk", "pandas_parquet"])
def test_a_new_interpreter_moves_files_of_several_parts(run, carried_by, url, name):
    with carried_by("rdma"):
        run(SCRIPT, name, "round", url, 1, fresh=True, WORKLOAD_MIB="144", OBJSTORE_RDMA="require")


def test_without_the_variable_fsspec_returns_plain_s3fs(run, tmp_path):
    script = tmp_path / "script.py"
    script.write_text(
        "import fsspec, s3fs\n"
        "assert type(fsspec.filesystem('s3')) is s3fs.S3FileSystem\n"
        "assert type(fsspec.filesystem('s3a')) is s3fs.S3FileSystem\n"
    )
    assert run(script) == ""


@pytest.mark.parametrize(
    ("name", "node", "transfer"),
    [*((name, 0, "read") for name in ALL), ("datasets_stream", 0, "write"), ("dcp", 2, "write")],
)
def test_a_script_survives_a_killed_node(
    cluster, start, run, carried_by, url, name, node, transfer
):
    """The node dies at an RDMA read (a save) or write (a load). AWS_ENDPOINT_URL names node 0."""
    variables = AUTO | {"OBJSTORE_ENDPOINTS": ",".join(cluster.endpoints)}
    script = start(SCRIPT, name, "repeat", url, **variables)

    def rounds():
        return script.output().count("finished a round")

    script.wait_for(rounds, "the first round")
    cluster.faults(f"freeze {transfer} 0 1", node=node)
    try:
        script.wait_for(lambda: cluster.is_frozen(node), "the node's next transfer")
    finally:
        cluster.kill(node)
    before = rounds()
    script.wait_for(lambda: rounds() >= before + 2, "a whole round without the node")
    (script.folder / "stop").touch()
    assert script.wait() == 0
    with carried_by("rdma"):  # a job that starts while the node is dead
        run(SCRIPT, name, "load", f"{url}/{before + 1}", before + 1, **variables)


def etags(cluster, bucket):
    listing = cluster.s3.list_objects_v2(Bucket=bucket)
    return {entry["Key"]: entry["ETag"] for entry in listing.get("Contents", [])}


def interrupt(start, name, url, **variables):
    script = start(SCRIPT, name, "interrupt", url, 2, **variables)
    assert script.wait() != 0
    assert "sent Ctrl-C" in script.output()


# These close their file in another way than by its own `with` block, as the manual warns.
WITHOUT_A_BLOCK = ["datasets_disk", "pandas_csv", "pandas_parquet", "arrow"]


# Lightning writes once, and async_save on a thread that gets no signals.
@each_workload(without=["lightning", "dcp_async", *WITHOUT_A_BLOCK])
def test_ctrl_c_between_writes_changes_no_object(cluster, bucket, start, run, url, name):
    run(SCRIPT, name, "save", url, 1, **AUTO)
    good = etags(cluster, bucket)
    target = f"{url}-next" if name == "dcp" else url  # see the test of dcp below
    interrupt(start, name, target, **AUTO)
    assert etags(cluster, bucket) == good


def test_ctrl_c_removes_the_parts_that_were_uploaded(cluster, bucket, start, run, carried_by, url):
    run(SCRIPT, "torch", "save", url, 1, **AUTO)
    good = etags(cluster, bucket)
    with carried_by("rdma"):
        interrupt(start, "torch", url, WORKLOAD_MIB="1024", **AUTO)
    assert etags(cluster, bucket) == good
    assert not cluster.s3.list_multipart_uploads(Bucket=bucket).get("Uploads")


@each_workload(without=set(ALL) - set(WITHOUT_A_BLOCK))
def test_without_a_block_ctrl_c_stores_what_s3fs_would(cluster, bucket, start, run, url, name):
    def stored(variables):
        run(SCRIPT, name, "save", url, 1, **variables)
        interrupt(start, name, url, **variables)
        keys = [key for key in etags(cluster, bucket) if not key.endswith(".json")]
        return {key: cluster.s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    ours, theirs = stored(AUTO), stored({})
    assert [key for key in ours | theirs if ours.get(key) != theirs.get(key)] == []


def test_dcp_itself_deletes_the_file_that_it_fails_to_overwrite(cluster, bucket, start, run, url):
    """The manual warns of this. No file system can tell this delete from any other."""
    run(SCRIPT, "dcp", "save", url, 1, **AUTO)
    interrupt(start, "dcp", url, **AUTO)
    assert "job/__0_0.distcp" not in etags(cluster, bucket)


# The others write several data files, or delete the old one first.
@each_workload(without=["dcp", "dcp_async", "datasets_stream"])
def test_ctrl_c_during_a_transfer_leaves_a_whole_object(cluster, start, run, url, name):
    arrived, interrupted = threading.Event(), threading.Event()

    def hold_upload(call):
        if call.method == "PUT" and call.has_token:
            arrived.set()
            wait_until(interrupted.is_set, "the signal")
        return call.forward()

    run(SCRIPT, name, "save", url, 1, **AUTO)
    with proxy(cluster.endpoints[0], hold_upload) as endpoint:
        variables = AUTO | {"AWS_ENDPOINT_URL": endpoint, "OBJSTORE_DEVICES": RAIL}
        script = start(SCRIPT, name, "save", url, 2, **variables)
        script.wait_for(arrived.is_set, "the upload")
        os.kill(script.pid, signal.SIGINT)
        interrupted.set()
        assert script.wait() != 0
    assert "KeyboardInterrupt" in script.output()
    wait_until(lambda: cluster.metric("objstore_s3_requests_in_flight") == 0, "idle nodes")
    run(SCRIPT, name, "load", url, 1, 2)


def test_lightning_saves_on_each_signal_while_it_reads(run, carried_by, url):
    with carried_by("rdma"):
        run(Path(__file__).with_name("requeued.py"), url, 300, **AUTO)


@each_workload()
def test_a_host_without_an_adapter_uses_http(run, carried_by, url, tmp_path, name):
    variables = AUTO | {"LD_PRELOAD": "", "SYSFS_PATH": str(tmp_path)}
    with carried_by("http"):
        run(SCRIPT, name, "round", url, 1, fresh=True, **variables)


@each_workload()
def test_minio_gets_the_bytes_and_never_a_token(run, minio, name):
    headers = set()

    def record(call):
        headers.update(call.headers)
        return call.forward()

    with proxy(minio, record) as endpoint:
        run(SCRIPT, name, "round", f"s3://bucket/{name}", 1, AWS_ENDPOINT_URL=endpoint, **AUTO)
    assert "authorization" in headers
    assert not [header for header in headers if "rdma" in header or "objstore" in header]
