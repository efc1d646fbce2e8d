"""Measures a save and its load on twelve nodes. Run it with `make bench-python`.

Release 0.4 has its own package and its own twelve nodes, and the two sides take turns. The time is
that of all threads except the emulated adapters'. `During the call` subtracts nothing. `Less idle
use` adds the next second, for work that the nodes defer, and subtracts what idle nodes use.
"""

import json
import os
import statistics
import subprocess
import sys
import time
import uuid
import warnings
from contextlib import ExitStack, contextmanager

import torch
import torch.distributed.checkpoint as dcp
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


def serve_rounds():
    side = Side()
    for _ in sys.stdin:
        print(json.dumps(side.round()), flush=True)


@contextmanager
def side_process(variables):
    """Yields a function that runs one round."""
    command, pipe = [sys.executable, __file__, "rounds"], subprocess.PIPE
    with subprocess.Popen(command, env=variables, stdin=pipe, stdout=pipe, text=True) as process:

        def run():
            print(file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield run


def main():
    released = dict(line.split("=", 1) for line in json.loads(os.environ["E2E_RELEASED_ENV"]))
    with ExitStack() as stack:
        sides = [stack.enter_context(side_process(env)) for env in (released, os.environ)]
        rounds = {side: [] for side in sides}
        for i in range(ROUNDS + 1):
            for side in reversed(sides) if i % 2 else sides:
                rounds[side].append(side())
    print(f"{SIZE // MIB} MiB in tensors of {TENSOR_BYTES // KIB} KiB. CPU s/GiB: median (range).")
    print("Targets for the nodes at 4 MiB: ratios of at most 0.4 for a save and 0.5 for a load.")
    print("\n| | Release 0.4 | Now | Ratio |\n|---|---|---|---|")
    for name in rounds[sides[0]][0]:
        columns = [[one[name] for one in rounds[side][1:]] for side in sides]  # one warms up
        cells = [f"{statistics.median(c):.2f} ({min(c):.2f} to {max(c):.2f})" for c in columns]
        before, now = map(statistics.median, columns)
        print(f"| {name} | {' | '.join(cells)} | {now / before:.2f} |")


if __name__ == "__main__":
    if sys.argv[1:]:
        serve_rounds()
    else:
        main()
