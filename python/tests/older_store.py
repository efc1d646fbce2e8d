"""What the client's writes must do on any store without write IDs."""

import random

import pytest

from objstore_rdma import Client, UnavailableError
from proxy import RAIL, proxy

PART = 5 << 20
DATA = random.Random(9).randbytes(PART + 1)


def check_writes(endpoint, bucket, **options):
    """Makes each kind of write, and returns the requests."""
    calls = []

    def record(call):
        calls.append(call)
        answer = call.forward()
        return None if call.method == "DELETE" else answer

    with (
        proxy(endpoint, record) as url,
        Client(url, devices=RAIL, part_size=PART, **options) as client,
    ):
        client.put_from(bucket, "9000", DATA[:9000], headers={"Content-Type": "text/csv"})
        assert all(r.ok for r in client.put_many(bucket, {"0": b"", "2": [DATA[:1], DATA[1:2]]}))
        for size in 3, len(DATA):
            with client.open_upload(bucket, str(size)) as stream:
                stream.write(DATA[:size])
        for size in 0, 2, 3, 9000, len(DATA):
            assert client.get_bytes(bucket, str(size)) == DATA[:size]
        with pytest.raises(UnavailableError, match="may still take effect"):
            client.delete(bucket, "0")
    assert [call.method for call in calls].count("DELETE") == 1
    assert all("uploadId" in call.path for call in calls if call.method == "PUT")
    assert not any("x-amz-objstore-write-id" in call.headers for call in calls)
    return calls
