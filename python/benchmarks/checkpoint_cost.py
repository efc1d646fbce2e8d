"""Measures a save and its load on twelve nodes. Run it with `make bench-python`.

Release 0.5 has its own package and its own twelve nodes, and the two sides take turns. The time is
that of all threads except the emulated adapters'. `During the call` subtracts nothing. `Less idle
use` adds the next second, for work that the nodes defer, and subtracts what idle nodes use.
"""

import os
import sys
import time
import uuid
import warnings

import torch
import torch.distributed.checkpoint as dcp
from beside_release import compare, serve_rounds
from client_cpu import adapter_seconds
from small_uploads import server_seconds

from harness import Cluster
from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
BUCKET = "checkpoint-cost"
SIZE = 256 * MIB
TENSOR_BYTES = int(os.environ.get("BENCH_TENSOR_KIB", "4096")) * KIB
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "7"))
IDLE_SECONDS, SETTLE_SECONDS = 1, 1

warnings.filterwarnings("ignore", "torch.distributed is")  # one process is intended


def make_state(size, tensor_bytes):
    return {str(i): torch.rand(tensor_bytes // 4 // 64, 64) for i in range(size // tensor_bytes)}


class Side:
    """The package that this process has imported, and its cluster."""

    def __init__(self):
        cluster = Cluster.from_environment()
        self.pids = [cluster.pid(node) for node in range(len(cluster.endpoints))]
        self.client = Client(cluster.endpoints, require_rdma=True)
        self.client.create_bucket(BUCKET)
        self.state = make_state(SIZE, TENSOR_BYTES)

    def round(self):
        url = f"s3://{BUCKET}/{uuid.uuid4().hex}"
        loaded = {name: torch.zeros_like(tensor) for name, tensor in self.state.items()}
        writer, reader = StorageWriter(url, self.client), StorageReader(url, self.client)
        save = self.measure("Save", lambda: dcp.save(self.state, storage_writer=writer))
        load = self.measure("Load", lambda: dcp.load(loaded, storage_reader=reader))
        assert all(torch.equal(loaded[name], tensor) for name, tensor in self.state.items())
        return save | load

    def sample(self):
        client = time.process_time() - adapter_seconds()
        return time.monotonic(), server_seconds(self.pids), client

    def measure(self, title, call):
        idle_since, idle_cpu, _ = self.sample()
        time.sleep(IDLE_SECONDS)
        began, cpu_before, client_before = self.sample()
        call()
        _, cpu_after, client_after = self.sample()
        time.sleep(SETTLE_SECONDS)
        settled, cpu_settled, _ = self.sample()
        idle = (cpu_before - idle_cpu) * (settled - began) / (began - idle_since)
        seconds = {
            "nodes, during the call": cpu_after - cpu_before,
            "nodes, less idle use": cpu_settled - cpu_before - idle,
            "client": client_after - client_before,
        }
        return {f"{title}: {name}": value * GIB / SIZE for name, value in seconds.items()}


if __name__ == "__main__":
    if sys.argv[1:]:
        serve_rounds(Side())
    else:
        print(f"{SIZE // MIB} MiB in tensors of {TENSOR_BYTES // KIB} KiB.")
        print("CPU s/GiB: median (range).")
        compare(__file__, ROUNDS)
