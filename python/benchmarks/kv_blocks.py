"""Measures what blocks of 1 MiB cost twelve nodes, as single objects and packed into larger ones.

Run it with `make bench-python`. The time is that of all threads of all nodes except the emulated
adapters'. `During the call` subtracts nothing. `Less idle use` adds a pause, for work that the
nodes defer, and subtracts what idle nodes use. The blocks are read in random order.
"""

import ctypes
import mmap
import os
import random
import sys
import time
import uuid
from pathlib import Path

from beside_release import compare, serve_rounds
from small_uploads import server_seconds

from harness import Cluster, prove_ports
from objstore_rdma import BatchEntry, Client

MIB, GIB = 1 << 20, 1 << 30
BUCKET = "kv-blocks"
BLOCK, BLOCKS, PACK_BLOCKS = MIB, 512, 32
SIZE = BLOCK * BLOCKS
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
IDLE_SECONDS, SETTLE_SECONDS = 1, 0.2

libc = ctypes.CDLL(None, use_errno=True)


def cached_bytes(path):
    """Returns how much of a file is in the page cache."""
    if not path.is_file() or not path.stat().st_size:
        return 0
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        pages = ctypes.create_string_buffer(-(-len(mapping) // mmap.PAGESIZE))
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapping)))
        if libc.mincore(address, ctypes.c_size_t(len(mapping)), pages):
            raise OSError(ctypes.get_errno(), f"mincore of {path}")
    return (len(pages) - pages.raw.count(0)) * mmap.PAGESIZE


class Side:
    """The package that this process has imported, and its cluster."""

    def __init__(self):
        cluster = Cluster.from_environment()
        self.pids = [cluster.pid(node) for node in range(len(cluster.endpoints))]
        firsts = [Path(folder) for folder in cluster.folders]
        self.drives = firsts + [more for one in firsts for more in one.parent.glob(f"{one.name}-*")]
        self.client = prove_ports(Client(cluster.endpoints, require_rdma=True))
        self.client.create_bucket(BUCKET)
        source = memoryview(os.urandom(SIZE))
        self.blocks = [source[at : at + BLOCK] for at in range(0, SIZE, BLOCK)]
        self.pool = bytearray(SIZE)
        self.idle_cores = 0

    def round(self):
        before = server_seconds(self.pids)
        time.sleep(IDLE_SECONDS)
        self.idle_cores = (server_seconds(self.pids) - before) / IDLE_SECONDS
        with self.client.register(self.pool):
            single, packed = self.write_and_read(1), self.write_and_read(PACK_BLOCKS)
        figures = {f"Single: {name}": value for name, value in single.items()}
        figures |= {f"Packed: {name}": value for name, value in packed.items()}
        for name in single:
            if not name.startswith("share"):
                figures[f"Packed ÷ single: {name}"] = packed[name] / single[name]
        return figures

    def write_and_read(self, per_object):
        prefix = uuid.uuid4().hex
        objects = {
            f"{prefix}/{i // per_object}": self.blocks[i : i + per_object]
            for i in range(0, BLOCKS, per_object)
        }
        order = random.sample(range(BLOCKS), BLOCKS)
        entries = [
            BatchEntry(f"{prefix}/{i // per_object}", i % per_object * BLOCK, BLOCK, at=n * BLOCK)
            for n, i in enumerate(order)
        ]

        def read():
            return self.client.get_batch(BUCKET, entries, self.pool)

        write = self.cost("write", lambda: self.client.put_many(BUCKET, objects))
        cached = self.cached_shard_bytes()
        first_read = self.cost("first read", read)
        cached = self.cached_shard_bytes() - cached
        for n, i in enumerate(order):
            assert self.pool[n * BLOCK : (n + 1) * BLOCK] == self.blocks[i]
        self.cost("second read", read)
        from_drives = self.drive_bytes()
        third_read = self.cost("third read", read)
        return {
            **write,
            **first_read,
            **third_read,
            "share that the first read caches": cached / SIZE,
            "share of the third read from drives": (self.drive_bytes() - from_drives) / SIZE,
        }

    def cost(self, title, call):
        began, before = time.monotonic(), server_seconds(self.pids)
        for result in call():
            result.check()
        during = server_seconds(self.pids) - before
        time.sleep(SETTLE_SECONDS)
        idle = self.idle_cores * (time.monotonic() - began)
        less_idle = server_seconds(self.pids) - before - idle
        return {
            f"{title}, during the call": during * GIB / SIZE,
            f"{title}, less idle use": less_idle * GIB / SIZE,
        }

    def cached_shard_bytes(self):
        return sum(
            cached_bytes(path)
            for drive in self.drives
            for pattern in ("segments/*", "shards/*/*")
            for path in drive.rglob(pattern)
        )

    def drive_bytes(self):
        texts = [Path(f"/proc/{pid}/io").read_text() for pid in self.pids]
        return sum(int(text.split("read_bytes:")[1].split()[0]) for text in texts)


if __name__ == "__main__":
    if sys.argv[1:]:
        serve_rounds(Side())
    else:
        print(f"{BLOCKS} blocks of 1 MiB; a pack has {PACK_BLOCKS}. CPU s/GiB: median (range).")
        compare(__file__, ROUNDS)
