"""Clients without settings. e2e/s3rdma/pyports_test.go describes the node."""

import json
import os
import subprocess
import sys
import uuid
from contextlib import contextmanager

import host
import pytest

from harness import PATIENCE_SECONDS
from objstore_rdma import Client
from objstore_rdma._verbs import Marking, lossless

DATA = host.DATA
CONNECTIONS = 'objstore_s3_rdma_requests_total{op="RDMAConnect"}'
ROCE = [f"gpu{i}@10.77.0.{100 + i}/fabric=1/rate=400" for i in range(8)] + ["storage@10.77.0.11"]
INFINIBAND = [f"gpu{i}@/lid={20 + i}/fabric=1/rate=400" for i in range(8)] + ["storage@/lid=7"]


@pytest.fixture(autouse=True)
def _stored(cluster, bucket):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=DATA)


@pytest.fixture
def start(tmp_path):
    """Starts Python on a host with these ports."""

    @contextmanager
    def start(ports, *arguments, **variables):
        name = uuid.uuid4().hex[:8]
        variables["RDMA_DOUBLE_DEVICES"] = ",".join(ports)
        variables["RDMA_DOUBLE_FAULTS"] = f"faults-{name}"
        variables["SYSFS_PATH"] = str(tmp_path / name)
        command, pipe = [sys.executable, *arguments], subprocess.PIPE
        with subprocess.Popen(
            command, env=os.environ | variables, stdin=pipe, stdout=pipe
        ) as child:
            try:
                yield child
            finally:
                child.kill()

    return start


@pytest.fixture
def run(start):
    def run(*arguments, **variables):
        with start(*arguments, **variables) as child:
            output = child.communicate(timeout=PATIENCE_SECONDS)[0]
        assert child.returncode == 0, output
        return json.loads(output)

    return run


def upload_classes(cluster):
    reads = [a for a in cluster.accesses() if a["Op"] == "read" and a["Bytes"] > 8192]
    return {(a["Responder"]["TrafficClass"], a["Responder"]["SL"]) for a in reads}


@pytest.mark.parametrize("transport", ["dc", "rc"])
@pytest.mark.parametrize("ports", [ROCE, INFINIBAND], ids=["RoCE", "InfiniBand"])
def test_the_first_read_waits_for_no_compute_port(cluster, bucket, run, ports, transport):
    failures = cluster.metric("objstore_s3_rdma_failures_total")
    connections = cluster.metric(CONNECTIONS)
    option = "/nodc" if transport == "rc" else ""
    result = run([port + option for port in ports], host.__file__, "first_use", bucket)
    assert result[f"{transport}_bytes"] == 3 * len(DATA)
    assert (result["retries"], result["fallbacks"]) == (0, {})
    assert result["reasons"]["gpu0:1"] in ("no_answer", "busy")
    assert result["registered"] == ["storage:1"]
    assert cluster.metric("objstore_s3_rdma_failures_total") == failures
    assert (cluster.metric(CONNECTIONS) > connections) == (transport == "rc")
    assert upload_classes(cluster) == {(106 if ports is ROCE else 0, 3)}  # InfiniBand has no GRH


def test_another_host_with_the_same_lid_proves_nothing(cluster, bucket, start, run):
    with start(["other@/lid=20"], host.__file__, "other_host", bucket) as other:
        target = other.stdout.readline().strip()
        result = run(INFINIBAND, host.__file__, "first_use", bucket, target)
    assert result["reasons"]["gpu0:1"] == "other_host"
    assert (result["dc_bytes"], result["retries"]) == (3 * len(DATA), 0)
    assert {a["Bytes"] for a in cluster.accesses(probes=True) if a["Of"] == other.pid} == {0}


def test_a_changed_lid_gid_index_or_mtu_costs_one_retry(bucket, run):
    ports = ["lid@/lid=8", "gid@10.77.0.50", "mtu@10.77.0.51", "raised@10.77.0.52"]
    results = run(ports, host.__file__, "changes", bucket)
    outcomes = {name: (stats["retries"], stats["http_bytes"]) for name, stats in results.items()}
    assert outcomes == dict.fromkeys(results, (1, 0))


@pytest.mark.parametrize("transport", ["dc", "rc"])
@pytest.mark.parametrize(
    ("variables", "options", "expected"),
    [
        ({}, {}, (106, 3)),
        ({"OBJSTORE_TRAFFIC_CLASS": "0", "OBJSTORE_SERVICE_LEVEL": "5"}, {}, (0, 5)),
        ({"OBJSTORE_TRAFFIC_CLASS": "0"}, {"traffic_class": 98}, (98, 4)),
        ({}, {"traffic_class": 106}, (106, 3)),
    ],
)
def test_a_setting_precedes_the_nodes_class_which_precedes_the_hosts(
    cluster, bucket, monkeypatch, transport, variables, options, expected
):
    monkeypatch.setattr(lossless, "resolve", lambda *_: Marking(130, 4))
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with Client(transport=transport, **options) as client:
        client.put_from(bucket, "key", DATA)
    assert upload_classes(cluster) == {expected}


def test_the_check_accepts_compute_ports_and_names_the_class(bucket, run):
    script = (
        "import sys; from objstore_rdma._check import command, host;"
        "host.library.memlock_limit = lambda: None; sys.exit(command.main(sys.argv[1:]))"
    )
    arguments = ["-c", script, "check", "--json", "--timeout=20", bucket]
    findings = run(ROCE, *arguments, OBJSTORE_SERVICE_LEVEL="5")["findings"]
    probes = {f["port"]: f for f in findings if f["check"] == "probe"}
    assert probes.pop("storage:1")["message"] == (
        "it reaches a node; traffic class 106 from the node, "
        "service level 5 from OBJSTORE_SERVICE_LEVEL"
    )
    assert [(f["status"], f["reason"]) for f in probes.values()] == [("warning", "no_answer")] * 8
    assert {f["port"] for f in findings if f["check"] == "path"} == {"storage:1"}
