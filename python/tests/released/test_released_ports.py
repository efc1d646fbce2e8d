"""A node of release 0.3 has no probes, and states no class for DC."""

import pytest

from objstore_rdma import Client, Stats
from objstore_rdma._verbs import Marking, lossless
from proxy import RAIL, Call, proxy

DATA = bytes(range(256)) * 400


@pytest.mark.parametrize("transport", ["dc", "rc"])
def test_it_gets_no_probe_and_uploads_in_the_hosts_class(cluster, bucket, monkeypatch, transport):
    monkeypatch.setattr(lossless, "resolve", lambda *_: Marking(106, 3))
    probes = []
    with (
        proxy(cluster.endpoints[0], Call.forward, port_probe=probes.append) as url,
        Client(url, devices=RAIL, transport=transport) as client,
    ):
        client.put_from(bucket, "key", DATA)
    assert (probes, client.stats()) == ([], Stats(**{f"{transport}_bytes": len(DATA)}))
    assert {access["Responder"]["TrafficClass"] for access in cluster.accesses()} == {106}


def test_a_useless_port_costs_a_retry(cluster, bucket):
    cluster.client_faults("blackhole any 0 -1 mlx5_0")
    with Client() as client:
        client.create_bucket(bucket)
        client.put_from(bucket, "key", DATA)
    assert client.stats() == Stats(dc_bytes=len(DATA), retries=1)
