"""round_trip.py dc|rc|http: writes, lists, reads and deletes objects, and checks how they travelled.

It uses only the API that the last release has too.
"""

import random
import sys

from objstore_rdma import Client

way = sys.argv[1]
PART = 5 << 20
SIZES = 128, 300_032, PART + 1  # A batch aligns each entry, so only the last size may be odd.
bodies = {f"python-{way}/{size}": random.randbytes(size) for size in SIZES}
options = {} if way == "http" else {"transport": way, "devices": "mlx5_0", "require_rdma": True}

with Client(part_size=PART, **options) as client:
    for key, body in bodies.items():
        client.put_from("bucket", key, body)
        assert client.head("bucket", key).size == len(body)
        buffer = bytearray(len(body))
        client.get_into("bucket", key, buffer)
        assert buffer == body
    assert {info.key for info in client.list_objects("bucket", f"python-{way}/")} == set(bodies)

    everything = b"".join(bodies.values())
    buffer = bytearray(len(everything))
    client.get_batch("bucket", list(bodies), buffer)
    assert buffer == everything
    assert getattr(client.stats(), f"{way}_bytes") > 2 * len(everything), client.stats()

    for key in bodies:
        client.delete("bucket", key)
    assert not list(client.list_objects("bucket", f"python-{way}/"))
