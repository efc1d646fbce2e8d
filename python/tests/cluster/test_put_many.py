"""Client.put_many."""

import itertools
import threading
from types import SimpleNamespace

import pytest

from harness import PATIENCE_SECONDS
from objstore_rdma import Client, PreconditionError
from proxy import Answer, proxy

PART = 5 << 20


def test_each_item_has_its_own_result(cluster, bucket):
    items = {"large": bytes(PART + 1), "taken": b"new", "k" * 2000: b"", "list": [b"a", b"b"]}
    with Client(cluster.endpoints, part_size=PART) as client:
        client.put_bytes(bucket, "taken", b"old")
        results = client.put_many(bucket, items, overwrite=False)
        assert [result.key for result in results] == list(items)
        assert [result.status for result in results] == [200, 412, 400, 200]
        assert results[::3] == client.head_batch(bucket, ["large", "list"])
        assert [client.get_bytes(bucket, key) for key in ("taken", "list")] == [b"old", b"ab"]
        assert client.put_many(bucket, []) == []
    with pytest.raises(PreconditionError):
        results[1].check()


@pytest.mark.parametrize(
    ("item", "fix"),
    [(("a", b""), "given twice"), (("b", "text"), "encode"), ("ab", "pairs"), (("", b""), "empty")],
)
def test_a_bad_item_is_refused_before_anything_is_written(bucket, item, fix):
    with Client() as client:
        with pytest.raises((TypeError, ValueError), match=fix):
            client.put_many(bucket, iter([("a", b"data"), item]))
        assert list(client.list_objects(bucket)) == []


def test_as_many_requests_are_in_flight_as_there_are_threads(cluster, bucket):
    together, connections = threading.Barrier(3, timeout=PATIENCE_SECONDS), set()

    def meet(call):
        connections.add(threading.current_thread())
        together.wait()
        return call.forward()

    with proxy(cluster.endpoints[0], meet) as url, Client(url, threads=3) as client:
        assert all(r.ok for r in client.put_many(bucket, ((str(i), b"x") for i in range(12))))
    assert len(connections) == 3


def test_an_outage_is_waited_for_once(cluster, bucket, monkeypatch):
    clock = SimpleNamespace(monotonic=itertools.count(1, 1000).__next__)
    monkeypatch.setattr("objstore_rdma._net.transport.time", clock)
    items, down = dict.fromkeys("abcdef", b"x"), True
    with (
        proxy(cluster.endpoints[0], lambda call: None if down else call.forward()) as url,
        Client(url, threads=2) as client,
    ):
        results = client.put_many(bucket, items)
        assert {result.status for result in results} == {503}
        assert {result.code for result in results[2:]} == {"NotAttempted"}
        assert any("may still take effect" in result.message for result in results[:2])
        down = False
        assert all(result.ok for result in client.put_many(bucket, items))


def test_an_unknown_outcome_of_one_key_does_not_stop_the_others(cluster, bucket):
    answers = [None, Answer(403, {}, b"<Error><Code>AccessDenied</Code></Error>")]
    with proxy(cluster.endpoints[0], lambda c: answers.pop(0) if answers else c.forward()) as url:
        results = Client(url, threads=1).put_many(bucket, {"a": b"", "b": b""})
    assert [result.status for result in results] == [503, 200]
