"""When memory has relaxed ordering. Late writes and releases are in e2e/s3rdma/ordering_test.go."""

import errno
from contextlib import ExitStack

import pytest

from objstore_rdma import Client
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._rdma import ordering
from objstore_rdma._verbs import abi, library
from proxy import RAIL, proxy

HEADER = "x-amz-rdma-closing-read"
BODY = b"data"


def orderings(cluster, client, bucket, buffer):
    """Reads the object, and returns whether each write went to relaxed memory."""
    cluster.forget_accesses()
    buffer[:] = bytes(len(BODY))
    client.get_into(bucket, "key", buffer)
    assert buffer == BODY
    return [access["Relaxed"] for access in cluster.accesses() if access["Op"] == "write"]


@pytest.fixture
def stored(cluster, bucket):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=BODY)
    return bucket


@pytest.mark.parametrize("transport", ["dc", "rc"])
@pytest.mark.parametrize("strict", [False, True])
def test_memory_is_relaxed_unless_that_is_turned_off(cluster, stored, transport, strict):
    with Client(transport=transport, require_rdma=True, strict_ordering=strict) as client:
        assert orderings(cluster, client, stored, bytearray(4)) == [not strict]


@pytest.mark.parametrize("registered", [False, True])
def test_a_read_without_the_confirmation_is_repeated(cluster, stored, monkeypatch, registered):
    confirms = False

    def handle(call):
        answer = call.forward()
        if not confirms:
            answer.headers.pop(HEADER, None)
        return answer

    buffer = bytearray(4)
    with ExitStack() as stack:
        url = stack.enter_context(proxy(cluster.endpoints[0], handle))
        client = stack.enter_context(Client(url, devices=RAIL, require_rdma=True))
        if registered:
            stack.enter_context(client.register(buffer))
        assert orderings(cluster, client, stored, buffer) == [True, False]
        confirms = True
        monkeypatch.setattr(ordering, "_STRICT_SECONDS", 3600)
        for _ in range(2):
            assert orderings(cluster, client, stored, buffer) == [False]
        monkeypatch.setattr(ordering, "_STRICT_SECONDS", 0)
        assert orderings(cluster, client, stored, buffer) == [False]
        assert orderings(cluster, client, stored, buffer) == [True]


def test_a_region_in_use_is_not_revoked_for_its_ordering(cluster, stored):
    buffer = bytearray(4)
    with Client(devices=RAIL) as client, client.register(buffer), client._open() as transport:
        (rail,), memory = transport.rails, Memory.of(buffer, writable=True)
        with transport.registry.lease(rail, memory, writable=True) as running:
            transport._ordering.observe(closing_read=False)
            assert orderings(cluster, client, stored, buffer) == [False]
            assert running.region._mr
            running.answered = True
        assert orderings(cluster, client, stored, buffer) == [False]
        assert not running.region._mr


@pytest.mark.parametrize("number", [errno.ENOSYS, errno.EINVAL, errno.EOPNOTSUPP])
def test_a_system_that_refuses_relaxed_ordering_gets_strict(cluster, stored, monkeypatch, number):
    create = library.create

    def refuse(name, *arguments):
        if name.startswith("ibv_reg") and arguments[-1] & abi.IBV_ACCESS_RELAXED_ORDERING:
            raise library.failure(name, number)
        return create(name, *arguments)

    monkeypatch.setattr(library, "create", refuse)
    with Client(require_rdma=True) as client:
        assert orderings(cluster, client, stored, bytearray(4)) == [False]
