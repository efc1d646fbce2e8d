"""Registration and packet marking, as a node sees them."""

import errno
import mmap
import os

import pytest

from objstore_rdma import Client
from objstore_rdma._verbs import pages
from objstore_rdma.errors import FallbackWarning

DATA = os.urandom(300_000)


@pytest.mark.parametrize("transport", ["dc", "rc"])
def test_read_responses_carry_the_clients_class(cluster, bucket, transport):
    with Client(
        cluster.endpoints, transport=transport, traffic_class=98, service_level=5
    ) as client:
        client.put_from(bucket, "key", DATA)
    ends = [access["Responder"] for access in cluster.accesses() if access["Of"] == os.getpid()]
    assert {(end["TrafficClass"], end["SL"]) for end in ends} == {(98, 5)}


@pytest.mark.parametrize("pinnable", [True, False])
def test_a_read_only_mapping_is_uploaded_by_rdma(cluster, bucket, tmp_path, pinnable):
    (tmp_path / "file").write_bytes(DATA)
    if not pinnable:
        cluster.client_faults(f"nopin any {errno.EFAULT} 1")
    with (
        Client(cluster.endpoints, require_rdma=True) as client,
        (tmp_path / "file").open("rb") as file,
        mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as mapping,
    ):
        client.put_from(bucket, "key", mapping)
        assert client.get_bytes(bucket, "key") == DATA
        assert (client.stats().dc_bytes, client.stats().retries) == (len(DATA), 0)


def test_a_new_destination_is_advised_to_use_huge_pages(cluster, monkeypatch):
    advice = []
    monkeypatch.setattr(pages, "advise", lambda *arguments: advice.append(arguments[1:]))
    with Client(cluster.endpoints, require_rdma=True) as client:
        buffer = mmap.mmap(-1, 6 << 20, flags=mmap.MAP_PRIVATE)
        with client.register(buffer):
            assert (len(buffer), mmap.MADV_HUGEPAGE) in advice


@pytest.mark.parametrize("knows_version", [True, False])
def test_a_destination_that_cannot_be_pinned_is_staged(cluster, bucket, knows_version):
    buffer = bytearray(len(DATA))
    with Client(cluster.endpoints) as client:
        version = client.put_bytes(bucket, "key", DATA)
        cluster.client_faults(f"nopin any {errno.EFAULT} 1")
        with pytest.warns(FallbackWarning, match="mapped file"):
            client.get_into(bucket, "key", buffer, version=version if knows_version else None)
        assert (buffer, client.stats().dc_bytes) == (DATA, len(DATA))
