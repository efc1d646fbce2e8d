"""Batched GET. A buffer above the part size makes the client place the bodies, and not the node."""

import json
import random

import pytest

from objstore_rdma import BatchEntry, Client, S3Error, Stats
from proxy import RAIL, Answer, proxy

MIB = 1 << 20
OBJECTS = {
    key: random.Random(size).randbytes(size)
    for key, size in [("empty", 0), ("inline", 100), ("sharded", 100_000)]
}
both_placers = pytest.mark.parametrize("capacity", [MIB, 6 * MIB])


@pytest.fixture(params=["dc", "rc", "http"])
def client(request, cluster, bucket):
    for key, data in OBJECTS.items():
        cluster.s3.put_object(Bucket=bucket, Key=key, Body=data)
    with Client(cluster.endpoints, transport=request.param, part_size=5 * MIB) as client:
        yield client
    assert client.stats().fallbacks == {}


@both_placers
def test_each_entry_has_its_own_result_and_gaps_stay_untouched(client, bucket, capacity):
    cases = [
        ("inline", 200, 0, OBJECTS["inline"]),
        ("absent", 404, 0, b""),
        ("empty", 200, 0, b""),
        ("sharded", 200, 128, OBJECTS["sharded"]),
        (
            BatchEntry("sharded", 99_990, 50, at=capacity - 10),
            200,
            capacity - 10,
            OBJECTS["sharded"][-10:],
        ),
        (BatchEntry("inline", 1, 2, at=101), 200, 101, OBJECTS["inline"][1:3]),
        (BatchEntry("inline", offset=100), 416, 0, b""),
        (BatchEntry("inline", if_match="other"), 412, 0, b""),
    ]
    buffer, expected = bytearray(b"?" * capacity), bytearray(b"?" * capacity)
    results = client.get_batch(bucket, [case[0] for case in cases], buffer)
    for result, (_, status, at, body) in zip(results, cases, strict=True):
        assert (result.status, buffer[result.at : result.at + result.length]) == (status, body)
        expected[at : at + len(body)] = body
    assert buffer == expected
    assert client.get_batch(bucket, [], buffer) == []
    assert not client.get_batch(bucket, ["absent"], buffer)[0].ok


def test_a_batch_may_exceed_one_request(client, bucket):
    buffer = bytearray(2100 * 64)
    client.get_batch(bucket, [BatchEntry("sharded", i, 1) for i in range(2100)], buffer)
    assert buffer[::64] == OBJECTS["sharded"][:2100]
    assert client.exists(bucket, ["inline", "absent", "empty"] * 400) == [True, False, True] * 400


@both_placers
def test_bad_destinations_are_refused_before_any_write(cluster, client, bucket, capacity):
    buffer = bytearray(capacity)
    for at, problem in (capacity - 100_100, "overlap"), (capacity - 99_999, str(capacity + 1)):
        entries = [
            "inline",
            BatchEntry("inline", at=capacity - 100_100),
            BatchEntry("sharded", at=at),
        ]
        with pytest.raises(ValueError, match=problem):
            client.get_batch(bucket, entries, buffer)
    assert buffer == bytes(capacity)
    assert cluster.accesses() == []
    assert client.stats() == Stats()


def test_an_object_that_grows_after_its_lookup_is_not_cut_short(cluster, bucket):
    def grow(call):
        answer = call.forward()
        cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"longer")
        return answer

    cluster.s3.put_object(Bucket=bucket, Key="key", Body=b"old")
    with proxy(cluster.endpoints[0], grow) as url:
        (result,) = Client(url, transport="http", part_size=5 * MIB).get_batch(
            bucket, ["key"], bytearray(6 * MIB)
        )
    assert result.code == "PreconditionFailed"


def test_unknown_is_not_absent(cluster, bucket):
    statuses = [503, 403]

    def refuse(_):
        return Answer(200, {}, json.dumps({"results": [{"status": statuses.pop(0)}]}).encode())

    with proxy(cluster.endpoints[0], refuse) as url, pytest.raises(S3Error, match="403"):
        Client(url).exists(bucket, ["key"])


def test_entries_that_state_their_place_need_no_lookup(cluster, client, bucket):
    heads = []

    def record(call):
        if "objstore-batch" in call.path and json.loads(call.body).get("head"):
            heads.extend(entry["key"] for entry in json.loads(call.body)["entries"])
        return call.forward()

    def read(*more):
        heads.clear()
        buffer = bytearray(b"?" * 6 * MIB)
        results = counted.get_batch(bucket, [*entries, *more], buffer)
        assert buffer == expected
        return [(result.status, result.length) for result in results]

    places = {"sharded": 6 * MIB - 200, "absent": 0, "inline": 200, "empty": 400}
    entries = [BatchEntry(key, length=200, at=at) for key, at in places.items()]
    expected = bytearray(b"?" * 6 * MIB)
    expected[200:300], expected[-200:] = OBJECTS["inline"], OBJECTS["sharded"][:200]
    outcomes = [(200, 200), (404, 0), (200, 100), (200, 0)]
    with (
        proxy(cluster.endpoints[0], record) as url,
        Client(url, transport=client._config.transport, devices=RAIL, part_size=5 * MIB) as counted,
    ):
        assert (read(), heads) == (outcomes, [])
        assert (read(BatchEntry("no", length=0, at=0)), heads) == ([*outcomes, (404, 0)], ["no"])
        # Only the sizes can tell whether these overlap.
        assert read(BatchEntry("empty", length=9, at=250)) == [*outcomes, (200, 0)]
        with pytest.raises(ValueError, match="overlap"):
            read(BatchEntry("inline", length=5 * MIB, at=250))
