"""Starts clients together. Usage: new_clients.py COUNT TRANSPORT WARNING

Several clients get one port each, as if they were on different hosts. One gets all ports.
e2e/s3rdma/newclients_test.go describes the node, and stores the object.
"""

import os
import sys
import warnings
from concurrent.futures import ThreadPoolExecutor

from objstore_rdma import Client, FallbackWarning

DATA = b"0123456789abcdefg" * 70_000


def round_trip(devices):
    with Client(devices=devices, require_rdma=True) as client:
        client.get_into("bucket", "key", buffer := bytearray(len(DATA)))
        assert buffer == DATA
        client.put_from("bucket", "key-of-python", buffer)
    return vars(client.stats())


def main(count, transport, warning):
    ports = [port.split("@")[0] for port in os.environ["RDMA_DOUBLE_DEVICES"].split(",")]
    with warnings.catch_warnings(record=True) as caught, ThreadPoolExecutor(count) as pool:
        warnings.simplefilter("always")
        for stats in pool.map(round_trip, ports if count > 1 else [ports]):
            assert stats[f"{transport}_bytes"] == 2 * len(DATA), stats
    texts = [str(w.message) for w in caught if w.category is FallbackWarning]
    assert len(texts) == (count if warning else 0), texts
    assert all(warning in text for text in texts), texts


if __name__ == "__main__":
    main(int(sys.argv[1]), *sys.argv[2:])
