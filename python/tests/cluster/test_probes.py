"""Port probes that fail, hang or disagree. tests/ports has hosts with compute ports."""

import gc
import json
import multiprocessing
import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from harness import PATIENCE_SECONDS, wait_for_probes, wait_until
from objstore_rdma import (
    Client,
    DeadlineError,
    FallbackWarning,
    RDMAUnavailableError,
    S3Error,
    Stats,
    UnavailableError,
    deadline,
)
from objstore_rdma._net import attempt, prober
from objstore_rdma._rdma import rails
from objstore_rdma._verbs import Marking
from proxy import RAIL, Answer, Call, proxy

DATA = bytes(range(256)) * 40
BUSY = Answer(503, {}, b"<Error><Code>SlowDown</Code></Error>")


@pytest.fixture
def read(cluster, bucket):
    """Reads with one request, so that a new client knows nothing of the nodes."""
    with Client(transport="http") as writer:
        version = writer.put_bytes(bucket, "key", DATA)

    def read(client):
        client.get_into(bucket, "key", buffer := bytearray(len(DATA)), version=version)
        assert buffer == DATA

    return read


@contextmanager
def probed_by(cluster, port_probe, handle=Call.forward, **options):
    with (
        proxy(cluster.endpoints[0], handle, port_probe=port_probe) as url,
        Client(url, **{"devices": RAIL} | options) as client,
    ):
        yield client


def test_concurrent_first_requests_share_one_probe(cluster, read):
    probes = []
    with (
        probed_by(cluster, lambda call: probes.append(call) or call.forward()) as client,
        ThreadPoolExecutor(8) as pool,
    ):
        list(pool.map(read, [client] * 16))
    assert len(probes) == 1


def test_a_busy_node_is_asked_again_but_not_for_ever(cluster, read, monkeypatch):
    answers = [BUSY, BUSY]
    with probed_by(cluster, lambda call: answers.pop() if answers else call.forward()) as client:
        read(client)
    assert client.stats() == Stats(dc_bytes=len(DATA))
    monkeypatch.setattr(prober, "_BUSY_SECONDS", 0)
    with probed_by(cluster, lambda _: BUSY) as client, pytest.warns(FallbackWarning):
        read(client)
    assert client.stats().fallbacks == {"busy": 1}


def test_a_proxy_that_blocks_probes_does_not_prevent_rdma(cluster, read):
    with probed_by(cluster, lambda _: Answer(403, {}, b"<html/>")) as client:
        read(client)
        read(client)
    assert client.stats() == Stats(dc_bytes=2 * len(DATA))


def test_probes_resume_after_a_proxy_has_blocked_one(cluster, read, monkeypatch):
    answers = [Answer(404, {}, b"<html/>")]
    monkeypatch.setattr(attempt, "_HIDDEN_PROBES_SECONDS", 0)
    with probed_by(cluster, lambda call: answers.pop() if answers else call.forward()) as client:
        read(client)
        assert client._local.transports()[0]._router.nodes[0].has_probes


def test_a_policy_may_allow_rdma_only_for_some_objects(cluster, bucket, read, tmp_path):
    outside = {"Effect": "Deny", "Action": "*", "NotResource": f"arn:aws:s3:::{bucket}/*"}
    policy = tmp_path / "policy.json"
    policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": [outside]}))
    cluster.admin("policy", "put", bucket, str(policy))
    with cluster.as_new_user("--bucket", bucket, "--policy", bucket), Client() as client:
        read(client)
    assert client.stats() == Stats(dc_bytes=len(DATA))


def test_wrong_keys_and_dead_nodes_are_no_fallback(read):
    with Client(credentials=("a", "b")) as client, pytest.raises(S3Error, match="AccessKeyId"):
        read(client)
    assert not client.stats().fallbacks
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with (
            Client(f"http://127.0.0.1:{unused.getsockname()[1]}") as client,
            client.register(bytearray(1)),
            pytest.raises(UnavailableError, match="cannot connect"),
        ):
            read(client)
    assert not client.stats().fallbacks


def test_a_hung_node_delays_neither_the_first_read_nor_close(cluster, read, monkeypatch):
    monkeypatch.setattr(prober, "_ANSWER_SECONDS", 86400)
    with socket.create_server(("127.0.0.1", 0)) as hung:
        urls = [f"http://127.0.0.1:{hung.getsockname()[1]}", cluster.endpoints[0]]
        with Client(urls, devices=RAIL, timeout=86400) as client, client._open() as transport:
            transport._router.nodes.sort(key=lambda node: node.address != "127.0.0.1")
            read(client)
        assert client.stats() == Stats(dc_bytes=len(DATA))
        wait_for_probes()


def test_a_probe_outlives_a_deadline_and_a_fork(cluster, read, monkeypatch):
    monkeypatch.setattr(prober, "_ANSWER_SECONDS", PATIENCE_SECONDS)
    probes, release = [], threading.Event()

    def hold_first(call):
        probes.append(call)
        if len(probes) == 1:
            release.wait(PATIENCE_SECONDS)
        return call.forward()

    def child():
        gc.collect()
        read(client)
        assert client.stats() == Stats(dc_bytes=len(DATA))

    def times_out():
        with pytest.raises(DeadlineError), deadline(0.05):
            read(client)
        return probes

    with probed_by(cluster, hold_first) as client:
        wait_until(times_out)
        process = multiprocessing.get_context("fork").Process(target=child)
        process.start()
        process.join()
        release.set()
        read(client)
    assert (process.exitcode, len(probes)) == (0, 2)


def test_a_process_that_can_start_no_thread_still_probes(read, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't create new thread at interpreter shutdown")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    with Client(require_rdma=True) as client:
        read(client)


def test_the_error_names_each_port(cluster, bucket, read):
    with (
        cluster.as_new_user("--bucket", bucket, "--rdma-networks", "10.77.0.200"),
        Client(cluster.endpoints, require_rdma=True) as client,
        pytest.raises(RDMAUnavailableError, match=r"mlx5_0:1 to .*; mlx5_1:1 to ") as error,
    ):
        read(client)
    assert error.value.reason == "user_network"


def test_a_new_class_spares_a_running_transfer_and_then_stays(cluster, read):
    def adopt(call):
        client._local.transports()[0].rails[0].adopt(Marking(classes.pop(0), 3))
        return call.forward()

    classes = [106, 130, 130]
    with probed_by(cluster, Call.forward, adopt) as client:
        for _ in range(3):
            read(client)
    writes = [a for a in cluster.accesses() if a["Op"] == "write" and a["Bytes"]]
    assert [access["Responder"]["TrafficClass"] for access in writes] == [0, 106, 106]


@pytest.mark.filterwarnings("ignore::objstore_rdma.errors.FallbackWarning")
@pytest.mark.parametrize("down", ["mlx5_1", ""], ids=["one", "all"])
def test_a_port_that_was_down_at_the_start_is_used_later(cluster, read, monkeypatch, down):
    def used():
        read(client)
        ours = [a for a in cluster.accesses() if a["Of"] == os.getpid() and a["Bytes"]]
        return {access["Responder"]["Device"] for access in ours}

    monkeypatch.setattr(rails, "_REOPEN_SECONDS", 0.01)
    cluster.client_faults(f"down any 0 -1 {down}")
    with Client() as client:
        assert "mlx5_1" not in used()
        cluster.client_faults()
        wait_until(lambda: used() == {"mlx5_0", "mlx5_1"})
        assert len(client._local.transports()[0].rails) == 2


def test_an_idle_connection_is_replaced_after_its_port_has_changed(cluster, read):
    with Client(devices=RAIL, transport="rc") as client:
        read(client)
        cluster.client_faults(f"mtu any 1024 -1 {RAIL}")
        (transport,) = client._local.transports()
        assert transport.rails[0].is_active()  # as another request's failure does
        read(client)
    assert client.stats() == Stats(rc_bytes=2 * len(DATA))
