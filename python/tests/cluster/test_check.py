"""Each diagnosis of `python -m objstore_rdma check`."""

import errno
import json
import os
import random
import signal
import socket
import subprocess
import sys
import threading

import pytest
from check_command import COMMAND, Result, check_in_new_process, contents

from harness import wait_until
from objstore_rdma._check.command import main
from objstore_rdma._verbs import library
from proxy import RAIL, Answer, proxy

DATA = random.Random(5).randbytes(20_000)
FIRST_PORT = os.environ.get("RDMA_DOUBLE_DEVICES", "").partition(",")[0]


@pytest.fixture
def check(cluster, monkeypatch, capsys):
    """Runs the command in this process, by default with one node and one port."""
    monkeypatch.setattr(library, "memlock_limit", lambda: None)

    def run(*arguments, **variables):
        with monkeypatch.context() as patch:
            for name, value in ({"OBJSTORE_DEVICES": RAIL} | variables).items():
                patch.setenv(name, value)
            return Result(main([*COMMAND[3:], *arguments]), capsys.readouterr().out)

    return run


@pytest.fixture
def url(cluster, bucket):
    cluster.s3.put_object(Bucket=bucket, Key="folder/key", Body=DATA)
    return f"s3://{bucket}/folder/key"


def test_every_path_is_proven_and_an_empty_bucket_stays_empty(cluster, bucket, check):
    served = 'objstore_s3_rdma_requests_total{outcome="served"}'
    before = [cluster.metric(served, node) for node in range(4)]
    result = check(bucket, OBJSTORE_ENDPOINTS=",".join(cluster.endpoints), OBJSTORE_DEVICES="")
    assert result.status == 0
    assert sorted(result.paths()) == [("download", "dc")] * 8 + [("upload", "dc")] * 8
    wait_until(lambda: all(cluster.metric(served, n) >= before[n] + 4 for n in range(4)))
    assert not result.says("warning", "endpoints")
    assert contents(cluster, bucket) == []


def test_without_a_folder_it_only_reads(cluster, bucket, url, check):
    methods = set()

    def record(call):
        methods.add(call.method)
        return call.forward()

    user = cluster.as_new_user("--bucket", bucket, "--access", "read-write")
    with user, proxy(cluster.endpoints[0], record) as endpoint:
        for arguments in [], [url]:
            result = check(*arguments, OBJSTORE_ENDPOINTS=endpoint)
            assert (result.status, result.paths()) == (0, [("download", "dc")])
    assert methods == {"GET", "HEAD"}
    assert result.says("warning", "endpoints", "only one node", "OBJSTORE_ENDPOINTS")
    assert result.says("warning", "variable", "export OBJSTORE_RDMA=auto")


def test_a_user_who_may_only_read_gets_a_proof(cluster, bucket, url, check):
    with cluster.as_new_user("--bucket", bucket):
        result = check(url.removesuffix("/key"))
    assert (result.status, result.paths()) == (0, [("download", "dc")])
    assert result.says("warning", "sample", "uploads are not tested")


@pytest.mark.parametrize("obstacle", ["versioning", "s3:DeleteObject", "s3:AbortMultipartUpload"])
def test_it_creates_nothing_that_it_cannot_remove(cluster, bucket, check, obstacle):
    if obstacle == "versioning":
        cluster.s3.put_bucket_versioning(
            Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
        )
    else:
        rule = {
            "Effect": "Deny",
            "Principal": "*",
            "Action": obstacle,
            "Resource": f"arn:aws:s3:::{bucket}/*",
        }
        policy = json.dumps({"Version": "2012-10-17", "Statement": [rule]})
        cluster.s3.put_bucket_policy(Bucket=bucket, Policy=policy)
    with cluster.as_new_user("--bucket", bucket, "--access", "read-write"):
        result = check(f"s3://{bucket}/")
    assert contents(cluster, bucket) == []
    assert result.status == 3
    assert result.says("unknown", "sample", "s3://BUCKET/KEY")


def test_an_unsuitable_object_is_reported_and_not_replaced_by_a_new_one(
    cluster, bucket, url, check
):
    cluster.s3.put_object(Bucket=bucket, Key="small/empty")
    for path, paths in ("small/empty", []), ("small", [("upload", "dc")]):
        result = check(f"{bucket}/{path}")
        assert (result.status, result.paths()) == (3, paths)
    with cluster.as_new_user():
        assert check(url).says("failed", "sample", "AccessDenied")


@pytest.mark.soak
def test_it_cleans_up_when_it_is_terminated(cluster, bucket):
    once = threading.Lock()

    def terminate(call):
        if call.has_token and once.acquire(blocking=False):
            process.send_signal(signal.SIGTERM)
        return None if call.has_token else call.forward()

    with proxy(cluster.endpoints[0], terminate) as endpoint:
        env = os.environ | {"OBJSTORE_ENDPOINTS": endpoint, "OBJSTORE_DEVICES": RAIL}
        process = subprocess.Popen([*COMMAND, bucket], env=env, stderr=subprocess.PIPE)
        assert (process.communicate()[1], process.returncode) == (b"", 130)
    assert contents(cluster, bucket) == []


@pytest.mark.parametrize(
    ("variables", "finding"),
    [
        ({"OBJSTORE_RDMA": "atuo"}, ("variable", "set it to auto")),
        ({"OBJSTORE_GPU": "1"}, ("variable", "OBJSTORE_GPU", "set it to direct")),
        ({"OBJSTORE_RDMA": "off"}, ("variable", "OBJSTORE_RDMA=auto")),
        ({"OBJSTORE_DEVICES": "mlx5_7"}, ("port", "mlx5_0:1, mlx5_1:1", "OBJSTORE_DEVICES")),
        ({"OBJSTORE_DEVICES": "mlx5_0:x"}, ("port", "is not like", "OBJSTORE_DEVICES")),
        ({"AWS_ENDPOINT_URL": ""}, ("endpoints", "set AWS_ENDPOINT_URL")),
        ({"AWS_ACCESS_KEY_ID": ""}, ("credentials", "set AWS_ACCESS_KEY_ID")),
        ({"AWS_ACCESS_KEY_ID": "unknown"}, ("credentials", "InvalidAccessKeyId")),
        ({"AWS_SECRET_ACCESS_KEY": "wrong"}, ("credentials", "AWS_SECRET_ACCESS_KEY")),
    ],
    ids=str,
)
def test_a_wrong_setting_is_named(url, check, variables, finding):
    result = check(url, **variables)
    assert result.status == 1
    assert result.says("failed", *finding)


def test_bad_arguments_are_named(check):
    assert check("s3://no-such-bucket").says("failed", "sample", "NoSuchBucket", "bucket add")
    for argument in "http://127.0.0.1:1", "s3://", "--timeout=nan", "--dc-key=-1":
        with pytest.raises(SystemExit, match="2"):
            check(argument)


def test_a_port_that_is_down_matters_if_no_other_works(cluster, url, check):
    cluster.client_faults("down any 0 -1 mlx5_1")
    result = check(url, OBJSTORE_DEVICES="")
    assert result.status == 0
    assert result.says("warning", "port", "mlx5_1:1", "is down")
    cluster.client_faults("down any 0 -1")
    result = check(url, OBJSTORE_DEVICES="")
    assert result.says("failed", "port", "rdma link")
    assert result.paths() == [("download", "http")]


def test_a_low_memlock_limit_is_named_even_if_the_sample_fits(cluster, url, check, monkeypatch):
    monkeypatch.setattr(library, "memlock_limit", lambda: 8 << 20)
    assert check(url).says("failed", "memlock", "8192 KiB", "ulimit -l")
    cluster.client_faults(f"nopin any {errno.ENOMEM} -1")
    assert check(url).says("failed", "memlock", "cannot open", "ulimit -l")


def test_a_node_says_why_it_declines(cluster, bucket, url, check):
    with cluster.as_new_user("--bucket", bucket, "--rdma-networks", FIRST_PORT.partition("@")[2]):
        result = check(url, OBJSTORE_DEVICES="")
        named = check(url, OBJSTORE_DEVICES="mlx5_0,mlx5_1")
    assert result.paths() == [("download", "dc")]
    assert result.says("warning", "probe", "mlx5_1:1", "user_network", "--rdma-networks")
    assert result.says("warning", "probe", "mlx5_0:1", "class 0 by default", "TRAFFIC_CLASS")
    assert (result.status, named.status) == (0, 1)
    assert named.says("failed", "path", "mlx5_1:1", "user_network", "--rdma-networks")
    assert named.says("warning", "port", "OBJSTORE_DEVICES=mlx5_0:1")

    def as_proxy(call):
        call.headers["via"] = "1.1 proxy"
        return call.forward()

    with proxy(cluster.endpoints[0], as_proxy) as endpoint:
        assert check(url, OBJSTORE_ENDPOINTS=endpoint).says("failed", "path", "nodes directly")


@pytest.mark.soak
def test_a_wrong_dc_key_and_a_dead_port_of_a_node_are_named(cluster, url, check):
    assert check(url, "--dc-key=1").says("warning", "path", "OBJ_S3_RDMA_DC_KEY")
    cluster.faults("down any 0 -1", node=0)
    wait_until(lambda: not cluster.metric("objstore_s3_rdma_port_up", node=0))
    assert check(url).says("failed", "path", "port_down", "rdma link")


def test_a_success_that_moved_other_bytes_proves_nothing(cluster, bucket, url, check):
    def misdirect(call):
        if call.has_token and call.method == "GET":
            etag = call.headers.pop("if-match")
            call.path = f"/{bucket}/other"
            answer = call.forward()
            answer.headers["etag"] = etag
            return answer
        return call.forward()

    cluster.s3.put_object(Bucket=bucket, Key="other", Body=DATA[::-1])
    cluster.faults("lose read 0 -1", node=1)
    with proxy(cluster.endpoints[0], misdirect) as endpoint:
        assert check(url, OBJSTORE_ENDPOINTS=endpoint).says("failed", "path", "wrong bytes")
    cluster.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    result = check(f"{bucket}/empty", OBJSTORE_ENDPOINTS=cluster.endpoints[1])
    assert result.says("failed", "path", "upload", "BadDigest")


def test_other_stores_and_dead_nodes_get_no_request(cluster, url, check):
    calls = []
    other = proxy(cluster.endpoints[0], calls.append, probe=lambda _: Answer(400, {}, b""))
    with other as foreign, socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        dead = f"http://127.0.0.1:{listener.getsockname()[1]}"
        result = check(url, OBJSTORE_ENDPOINTS=f"{foreign},{dead},{cluster.endpoints[0]}")
        assert result.says("failed", "node", foreign, "not objstore")
        assert result.says("failed", "node", dead, "refused")
        assert (result.paths(), calls) == ([("download", "dc")], [])
        listener.listen()
        assert check("--timeout=0.1", OBJSTORE_ENDPOINTS=dead).says("failed", "node", dead)


@pytest.mark.soak
def test_a_missing_library_and_a_missing_adapter_differ(url, tmp_path):
    bare = {"LD_PRELOAD": "", "SYSFS_PATH": str(tmp_path)}
    assert check_in_new_process(url, **bare).says("failed", "port", "has no RDMA adapter")
    (tmp_path / "libibverbs.so.1").touch()
    result = check_in_new_process(url, LD_LIBRARY_PATH=str(tmp_path), **bare)
    assert result.says("failed", "port", "install rdma-core")
    assert result.paths() == [("download", "http")]


def test_a_missing_s3fs_is_named(url, check, monkeypatch):
    monkeypatch.setitem(sys.modules, "s3fs", None)
    assert check(url, OBJSTORE_RDMA="auto").says("warning", "fsspec", "pip install s3fs")


@pytest.mark.soak  # only that Python has s3fs
def test_an_inactive_entry_point_is_named(cluster, url, tmp_path):
    variables = {"OBJSTORE_RDMA": "auto", "PYTHONPATH": f"{os.environ['PYTHONPATH']}:{tmp_path}"}
    assert check_in_new_process(url, **variables).says("failed", "fsspec", "with pip")
    (installed := tmp_path / "objstore_rdma-1.dist-info").mkdir()
    (installed / "METADATA").write_text("Name: objstore-rdma\nVersion: 1\n")
    (installed / "entry_points.txt").write_text("[fsspec.specs]\ns3=_objstore_fsspec:S3FileSystem")
    variables |= {"AWS_ENDPOINT_URL": "", "OBJSTORE_ENDPOINTS": cluster.endpoints[0]}
    result = check_in_new_process(url, **variables)
    assert result.says("ok", "fsspec")
    assert result.says("warning", "fsspec", "set AWS_ENDPOINT_URL")


@pytest.mark.usefixtures("check")
def test_the_text_escapes_keys(cluster, bucket, capsys):
    cluster.s3.put_object(Bucket=bucket, Key="a b\x1b[2J", Body=DATA)
    assert main(["check", "--timeout=30", bucket]) == 0
    text = capsys.readouterr().out
    print(text)
    assert "a b\\x1b[2J" in text
    assert f"mlx5_1:1 {cluster.endpoints[0]} upload: DC, verified" in text
