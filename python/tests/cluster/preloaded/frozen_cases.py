"""A storage node freezes before its doorbell, and writes after the memory has been reused."""

import ctypes
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext

import pytest
from gpu_driver import CONTENTS, gpu_array, variable

from harness import PATIENCE_SECONDS, prove_ports, wait_until
from objstore_rdma import Client
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._net.http import Channel, dial
from objstore_rdma._rdma import registry

SIZE = 2 << 20
DATA, REUSED = random.Random(4).randbytes(SIZE), b"\x5a" * SIZE
REMOTE_ACCESS_ERROR = 10

pytestmark = pytest.mark.filterwarnings("ignore::objstore_rdma.errors.FallbackWarning")


def roles(cluster, bucket):
    """Returns a node with a data shard of the object, and one without."""

    def complete_shards():
        shards = json.loads(cluster.admin("object", "--json", f"{bucket}/key"))["shards"]
        return all(shard["state"] == "ok" for shard in shards) and shards

    shards = sorted(wait_until(complete_shards, "all shards"), key=lambda shard: shard["index"])
    return [int(shard["node"].removeprefix("n")) - 1 for shard in (shards[0], shards[-1])]


@contextmanager
def held(monkeypatch, read):
    """Holds a read between making its token and sending it. The token must work afterwards."""
    arrived, released, statuses, send = threading.Event(), threading.Event(), [], Channel.send

    def send_later(channel, *arguments):
        monkeypatch.setattr(Channel, "send", send)
        arrived.set()
        released.wait(PATIENCE_SECONDS)
        node = channel.endpoint  # which may have closed the unused connection by now
        channel.close()
        channel.__init__(dial(node.host, node.port, None, 60), node, None, PATIENCE_SECONDS)
        response = send(channel, *arguments)
        statuses.append(response.status)
        return response

    monkeypatch.setattr(Channel, "send", send_later)
    with ThreadPoolExecutor() as pool:
        result = pool.submit(read)
        try:
            assert arrived.wait(PATIENCE_SECONDS)
            yield
        finally:
            released.set()
    result.result()
    assert statuses == [206]


def soak(*values):
    return pytest.param(*values, marks=pytest.mark.soak)


@pytest.mark.parametrize(
    ("kind", "revokes"),
    [
        ("kept", True),
        ("kept", False),
        ("staging", True),
        soak("staging", False),
        soak("kept, batch", True),
        soak("kept, gpu", True),
        soak("ordinary", True),
    ],
)
def test_only_the_revocation_stops_a_late_write(cluster, bucket, monkeypatch, kind, revokes):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=DATA)
    holder, gateway = roles(cluster, bucket)
    cluster.client_faults("samekey any 0 -1")
    variable("has_dmabuf").value = kind != "staging"
    on_gpu = kind in ("staging", "kept, gpu")
    whole = Memory.of(gpu_array(2 * SIZE) if on_gpu else bytearray(2 * SIZE), writable=True)
    target, neighbour = whole.slice(0, SIZE), whole.slice(SIZE, SIZE)
    contents = CONTENTS if on_gpu else whole.address
    ctypes.memset(contents, 0, 2 * SIZE)
    if not revokes:
        monkeypatch.setattr(registry.Lease, "writes_open", property(lambda _: 0, lambda *_: None))
    client = Client(cluster.endpoints[gateway], devices="mlx5_0", require_rdma=True)
    version = prove_ports(client).head(bucket, "key")

    def read_freezes_holder():
        if kind == "kept, batch":
            client.get_batch(bucket, ["key"], target)
        else:
            client.get_into(bucket, "key", target, version=version)
        assert ctypes.string_at(contents, SIZE) == DATA
        return cluster.is_frozen(holder)

    with (
        client,
        client.register(whole) if kind.startswith("kept") else nullcontext(),
        held(monkeypatch, lambda: client.get_into(bucket, "key", neighbour, version=version)),
    ):
        cluster.freeze_at_next_write(holder)
        wait_until(read_freezes_holder, "a read that the holder places")
        # The pool lends the same block again, and the adapter gives it the same key.
        with (
            target.staging() if kind == "staging" else nullcontext(target) as reused,
            client.register(reused),
        ):
            address = reused.address if kind == "staging" else contents
            assert ctypes.string_at(address, SIZE) == DATA
            ctypes.memmove(address, REUSED, SIZE)
            cluster.forget_accesses()
            cluster.resume(holder)
            late = wait_until(lambda: [a for a in cluster.accesses() if a["Op"] == "write"])[0]
            assert (ctypes.string_at(address, SIZE) == REUSED) == revokes
            assert (late["Status"] == REMOTE_ACCESS_ERROR) == revokes
        cluster.restore()
        client.head(bucket, "key")  # waits for a leader
    assert ctypes.string_at(contents + SIZE, SIZE) == DATA
    assert cluster.metric('objstore_s3_rdma_failures_total{cause="remote_access"}') == 0
