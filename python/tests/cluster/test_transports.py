"""The choice between DC and RC. e2e/s3rdma/newclients_test.go has cases with real faults."""

import warnings
from contextlib import contextmanager

import pytest

from harness import prove_ports, wait_for_probes, wait_until
from objstore_rdma import Client, FallbackWarning, RDMAUnavailableError, Stats
from objstore_rdma._net import nodes
from proxy import RAIL, Answer, Call, proxy

DATA = bytes(range(256)) * 40

pytestmark = pytest.mark.filterwarnings("error::objstore_rdma.errors.FallbackWarning")


def refusal(call, status, reason):
    live = Call(call.node, "HEAD", "/-/live", {}, b"").forward().headers
    headers = {name: live[name] for name in ("x-objstore-features", "date")}
    body = f"<Error><Code>No</Code><Message>{reason}</Message><Reason>{reason}</Reason></Error>"
    return Answer(status, headers | {"x-amz-rdma-reply": str(status)}, body.encode())


class FaultyNode:
    """Changes a node's answers, and records the tokens. Probes end in a question mark."""

    def __init__(self, dc="", other_ports=None):
        self.dc = dc
        self.other_ports = other_ports
        self.rc_refusals = []
        self._seen = []

    def __call__(self, call):
        probe = call.path == "/-/rdma/probe"
        token = call.body.decode() if probe else call.headers.get("x-amz-rdma-token")
        if not token:
            answer = call.forward()
            if self.other_ports:
                answer.headers["x-amz-rdma-other-ports"] = str(self.other_ports)
            return answer
        kind = "rc" if token.startswith("objrc1") else "dc"
        self._seen.append(kind + "?" * probe)
        if kind == "rc" and self.rc_refusals:
            return refusal(call, 501, self.rc_refusals.pop())
        return self._answer_dc(call, probe) if kind == "dc" and self.dc else call.forward()

    def _answer_dc(self, call, probe):
        fault = self.dc
        if fault == "silent once":
            fault, self.dc = "no_answer", ""
        if "mtu" not in fault:
            return refusal(call, 500 if fault == "no_answer" and not probe else 501, fault)
        if not probe:
            return refusal(call, 500, "mtu")
        answer = call.forward()
        answer.headers["x-amz-rdma-mtu"] = "1024"
        if fault == "hidden mtu":  # as in a release that states none
            del answer.headers["x-amz-rdma-mtu"]
        return answer

    def take(self):
        wait_for_probes()
        seen, self._seen = self._seen, []
        return " ".join(seen)


@contextmanager
def client_of(cluster, node, **options):
    with (
        proxy(cluster.endpoints[0], node, port_probe=node) as url,
        Client(url, devices=RAIL, require_rdma=True, **options) as client,
    ):
        yield client


@contextmanager
def one_warning(text):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        yield
    (message,) = [str(w.message) for w in caught if w.category is FallbackWarning]
    assert "using RC instead of DC: mlx5_0:1 to http" in message
    assert text in message


def round_trip(client, bucket):
    version = client.put_from(bucket, "key", DATA)
    client.get_into(bucket, "key", buffer := bytearray(len(DATA)), version=version)
    assert buffer == DATA


def routes_of(client):
    (transport,) = client._local.transports()
    return [node.route(transport.rails[0]) for node in transport._router.nodes]


def retest_dc(client, bucket):
    for route in routes_of(client):
        route.dc_retest_at = 0
    client.put_from(bucket, "key", DATA)


@pytest.mark.parametrize(
    ("dc", "at_start", "later", "warning"),
    [
        ("mtu", "dc? rc?", "dc", "MTU is 1024, and this port's is 4096"),
        ("hidden mtu", "dc? dc", "dc", "mtu"),
        ("no_answer", "dc? rc? dc?", "dc dc? rc? dc?", "OBJ_S3_RDMA_DC_KEY"),
        *[
            (reason, "dc? rc?", "dc", reason)
            for reason in ("no_device", "self_test", "port_down", "unreachable", "lid")
        ],
    ],
)
def test_a_route_uses_rc_while_dc_cannot_work(cluster, bucket, dc, at_start, later, warning):
    node = FaultyNode(dc)
    with client_of(cluster, node) as client, one_warning(warning):
        round_trip(client, bucket)
        assert node.take() == f"{at_start} rc rc"
        reason = "dc_" + dc.removeprefix("hidden ")
        assert client.stats() == Stats(rc_bytes=2 * len(DATA), fallbacks={reason: 2})

        if dc != "hidden mtu":
            retest_dc(client, bucket)
            assert sorted(node.take().split()) == ["dc?", "rc"]
            round_trip(client, bucket)
            assert node.take() == "rc rc"

        node.dc = ""
        retest_dc(client, bucket)
        node.take()
        round_trip(client, bucket)
        assert node.take() == "dc dc"

        node.dc = dc
        round_trip(client, bucket)
        assert node.take() == f"{later} rc rc"


@pytest.mark.parametrize("dc", ["mtu", "no_answer", "self_test"])
def test_forced_dc_never_becomes_rc(cluster, bucket, dc):
    node = FaultyNode(dc)
    with (
        client_of(cluster, node, transport="dc") as client,
        pytest.raises(RDMAUnavailableError) as error,
    ):
        round_trip(client, bucket)
    assert error.value.reason == dc
    assert "rc" not in node.take()


def test_a_path_that_recovers_between_two_probes_keeps_dc(cluster, bucket):
    node = FaultyNode("silent once")
    with client_of(cluster, node) as client:
        round_trip(client, bucket)
    assert node.take() == "dc? rc? dc? dc dc"


@pytest.mark.parametrize("odd_is_first", [True, False])
def test_only_the_node_that_differs_gets_rc(cluster, bucket, odd_is_first):
    odd, ordinary = FaultyNode("mtu"), FaultyNode()

    def settled():
        for _ in range(2):
            round_trip(client, bucket)
        return (odd.take(), ordinary.take()) == ("rc rc", "dc dc")

    with (
        proxy(cluster.endpoints[0], odd, port_probe=odd) as odd_url,
        proxy(cluster.endpoints[1], ordinary, port_probe=ordinary) as ordinary_url,
        Client([odd_url, ordinary_url], devices=RAIL, require_rdma=True) as client,
        one_warning(odd_url),
    ):
        with client._open() as transport:
            transport._router.nodes.sort(key=lambda node: (str(node) == odd_url) != odd_is_first)
        wait_until(settled)


def test_a_port_with_another_mtu_fails_no_transfer_and_returns_to_dc(cluster, bucket, monkeypatch):
    def uses_dc():
        round_trip(client, bucket)
        return all(route.uses_dc() for route in routes_of(client))

    monkeypatch.setattr(nodes, "_NO_DC_SECONDS", 0.05)
    failures = cluster.metric("objstore_s3_rdma_failures_total")
    cluster.client_faults(f"mtu any 1024 -1 {RAIL}")
    with Client(cluster.endpoints, devices=RAIL) as client, one_warning("this port's is 1024"):
        for _ in range(4):
            assert not uses_dc()
        assert cluster.metric("objstore_s3_rdma_failures_total") == failures
        cluster.client_faults()
        wait_until(uses_dc)
    assert client.stats().http_bytes == 0


@pytest.mark.parametrize(("other_ports", "probes"), [(None, 1), (1, 2), (200, 4)])
def test_a_probe_over_rc_tries_each_port_of_the_node_once(cluster, bucket, other_ports, probes):
    node = FaultyNode(other_ports=other_ports)
    node.rc_refusals = ["no_answer"] * 9
    with (
        client_of(cluster, node, transport="rc") as client,
        pytest.raises(RDMAUnavailableError, match="no_answer"),
    ):
        round_trip(client, bucket)
    assert node.take().split() == ["rc?"] * probes


def test_a_request_outlasts_two_ended_connections(cluster, bucket):
    node = FaultyNode()
    with client_of(cluster, node, transport="rc") as client:
        prove_ports(client)
        node.rc_refusals = ["connection"] * 2
        round_trip(client, bucket)
        node.rc_refusals = ["connection"] * 3
        with pytest.raises(RDMAUnavailableError, match="connection"):
            round_trip(client, bucket)
