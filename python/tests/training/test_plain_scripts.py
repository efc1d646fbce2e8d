"""The wheel's .pth file serves scripts that import only boto3 or s3fs. Each is a new process."""

import json
import re

import plain_scripts
import pytest
from plain_scripts import SIZE

from proxy import proxy

SCRIPT = plain_scripts.__file__
AUTO = {"OBJSTORE_RDMA": "auto", "OBJSTORE_STATS": "1", "fresh": True}

each_library = pytest.mark.parametrize("library", ["boto3", "s3fs"])


def reports(output):
    return [json.loads(line) for line in re.findall("objstore-stats: (.*)", output)]


@each_library
def test_a_parent_and_its_child_use_rdma(run, carried_by, bucket, library):
    with carried_by("rdma"):
        found = reports(run(SCRIPT, library, bucket, "fork", **AUTO))
    assert [r["dc_bytes"] + r["http_bytes"] for r in found] == [2 * SIZE, 4 * SIZE]


@pytest.mark.parametrize("library", ["boto3", "s3fs"])
@pytest.mark.parametrize("transfer", ["read", "write"])
def test_a_script_survives_a_killed_node(
    cluster, start, run, carried_by, bucket, library, transfer
):
    """The node of AWS_ENDPOINT_URL dies at an RDMA read (an upload) or write (a download)."""
    variables = AUTO | {"OBJSTORE_ENDPOINTS": ",".join(cluster.endpoints)}
    script = start(SCRIPT, library, bucket, "repeat", **variables)

    def rounds():
        return script.output().count("finished a round")

    script.wait_for(rounds, "the first round")
    cluster.faults(f"freeze {transfer} 0 1", node=0)
    try:
        script.wait_for(lambda: cluster.is_frozen(0), "the node's next transfer")
    finally:
        cluster.kill(0)
    before = rounds()
    script.wait_for(lambda: rounds() >= before + 2, "a whole round without the node")
    (script.folder / "stop").touch()
    assert script.wait() == 0
    with carried_by("rdma"):  # a job that starts while the node is dead
        run(SCRIPT, library, bucket, "once", **variables)


@each_library
def test_a_host_without_an_adapter_uses_http_and_says_so(run, bucket, tmp_path, library):
    output = run(SCRIPT, library, bucket, "once", **AUTO, LD_PRELOAD="", SYSFS_PATH=str(tmp_path))
    (report,) = reports(output)
    assert report["http_bytes"] == sum(report["http_reasons"].values()) == 2 * SIZE
    assert report["http_reasons"]["no_device"] > 0.95 * 2 * SIZE
    assert len(re.findall("uses HTTP|using HTTP", output)) == 1


@each_library
def test_minio_gets_the_bytes_and_never_a_token(run, minio, library):
    headers = set()

    def record(call):
        headers.update(call.headers)
        return call.forward()

    with proxy(minio, record, probe=record, port_probe=record) as endpoint:
        (report,) = reports(
            run(SCRIPT, library, "bucket", "once", **AUTO, AWS_ENDPOINT_URL=endpoint)
        )
    assert "authorization" in headers
    assert not [header for header in headers if "rdma" in header or "objstore" in header]
    assert report["http_bytes"] == sum(report["http_reasons"].values()) == 2 * SIZE
    assert report["http_reasons"]["unsupported"] > 0.95 * 2 * SIZE


@pytest.mark.parametrize(
    ("value", "modules"), [("", []), ("off", ["_objstore_hooks"])], ids=["unset", "off"]
)
def test_without_the_variable_nothing_is_imported(run, value, modules):
    script = """if True:
        import os, sys, boto3, s3fs
        boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
        assert type(s3fs.S3FileSystem()) is s3fs.S3FileSystem
        print([name for name in sys.modules if "objstore" in name])
    """
    assert run("-c", script, fresh=True, OBJSTORE_RDMA=value) == f"{modules}\n"


def test_s3fs_has_one_instance_by_every_name(run):
    script = """if True:
        import sys
        assert "objstore_rdma" not in sys.modules
        import objstore_rdma._fsspec.filesystem as ours  # first, as when a worker unpickles one
        import fsspec, pickle, s3fs
        assert type(s3fs.__loader__).__name__ == "SourceFileLoader"
        fs = s3fs.S3FileSystem()
        assert type(fs) is ours.ObjstoreFileSystem and isinstance(fs, s3fs.S3FileSystem)
        assert fs is s3fs.core.S3FileSystem() is fsspec.filesystem("s3")
        assert fs is pickle.loads(pickle.dumps(fs))
        for owner in (s3fs.S3FileSystem, fs):
            before = s3fs.S3FileSystem()
            owner.clear_instance_cache()
            assert s3fs.S3FileSystem() is not before
        class Custom(s3fs.S3FileSystem): ...
        assert type(Custom()) is Custom and not isinstance(Custom(), ours.ObjstoreFileSystem)
        assert type(pickle.loads(pickle.dumps(Custom()))) is Custom
        assert type(fs.from_json(Custom().to_json())) is Custom
        fs, memory = s3fs.S3FileSystem(), fsspec.filesystem("memory")
        memory.clear_instance_cache()
        assert s3fs.S3FileSystem() is fs
    """
    assert run("-c", script, **AUTO | {"OBJSTORE_STATS": ""}) == ""


def test_s3fs_keeps_its_mocks_handlers_and_serialized_forms(run, bucket):
    script = """if True:
        import fsspec, os, pickle, s3fs, sys
        from unittest import mock
        with mock.patch("s3fs.S3FileSystem"):
            fsspec.filesystem("s3")
            with mock.patch.dict(os.environ, OBJSTORE_RDMA="0"):
                assert type(s3fs.core.S3FileSystem()) is s3fs.core.S3FileSystem
        with mock.patch.object(s3fs.S3FileSystem, "_open", return_value="patched"):
            assert s3fs.S3FileSystem().open("bucket/key") == "patched"
        fs = s3fs.S3FileSystem(default_block_size=6 << 20)
        assert type(fs).__module__ == "objstore_rdma._fsspec.filesystem"
        assert s3fs.S3FileSystem.current() is fs
        assert b"objstore" not in pickle.dumps(fs) + fs.to_json().encode()
        assert fs.from_json(fs.to_json()) is fs
        path = sys.argv[1] + "/key"
        fs.pipe(path, bytes(20_000))
        def label(params, **_):
            params["ContentType"] = "a/b"
        fs.s3.meta.events.register("provide-client-params.s3.PutObject", label)
        fs.pipe(path, bytes(30_000))
        head = fs.call_s3("head_object", Bucket=sys.argv[1], Key="key")
        assert head["ContentType"] == "a/b"
    """
    (report,) = reports(run("-c", script, bucket, **AUTO))
    assert (report["dc_bytes"], report["http_reasons"]) == (20_000, {"option": 30_000})


def test_old_versions_stay_untouched(run):
    script = """if True:
        import os, boto3, objstore_rdma._libraries as libraries
        libraries._OLDEST.update(s3fs=(9999, 0), s3transfer=(9, 0))
        import fsspec, s3fs
        s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
        assert s3._make_request.__module__ == "botocore.client"
        assert type(s3fs.S3FileSystem()) is type(fsspec.filesystem("s3")) is s3fs.S3FileSystem
    """
    output = run("-c", script, **AUTO)
    assert re.findall(r"(\w+) uses HTTP: .* too old", output) == ["s3fs", "boto3"]


def test_a_program_with_its_own_client_prints_zeros(run, carried_by, bucket):
    script = """if True:
        import os, sys, pyarrow.fs
        fs = pyarrow.fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT_URL"])
        with fs.open_output_stream(sys.argv[1] + "/key") as file:
            file.write(bytes(1 << 20))
        assert "objstore_rdma" not in sys.modules
    """
    with carried_by("http"):
        (report,) = reports(run("-c", script, bucket, **AUTO))
    assert report["dc_bytes"] == report["http_bytes"] == 0
