"""Measures what limits one Python process. Run it with `make bench-python`.

Other threads can move and copy bytes, but the work of the calling thread, and of the helper that it
waits for, is serial. Its CPU time for a GiB is therefore a ceiling, whatever the network. The
emulated adapter pins no memory.
"""

import os
import statistics
import sys
import time
import uuid
import warnings

import fsspec
import torch
import torch.distributed.checkpoint as dcp
from client_cpu import adapter_seconds

from harness import Cluster
from objstore_rdma import Client
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem
from objstore_rdma.checkpoint import StorageReader, StorageWriter

MIB, GIB = 1 << 20, 1 << 30
BUCKET = "one-process"
SIZE = 256 * MIB
TENSOR_BYTES = int(os.environ.get("BENCH_TENSOR_KIB", "8192")) << 10
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))


helper_seconds = []


def timed(execute):
    def execute_timed(task, before_end=lambda: None):
        start = time.thread_time()
        execute(task, lambda: (helper_seconds.append(time.thread_time() - start), before_end()))

    return execute_timed


if handover := sys.modules.get("objstore_rdma._threads.handover"):  # release 0.5 has no helpers
    handover.Task.execute = timed(handover.Task.execute)


def sample():
    return time.process_time() - adapter_seconds(), time.thread_time() + sum(helper_seconds)


def measure(call):
    """Returns the CPU seconds for a GiB, of all threads and of the serial work."""
    before = sample()
    call()
    return [(end - start) * GIB / SIZE for start, end in zip(before, sample(), strict=True)]


def one_round(client, state):
    url = f"s3://{BUCKET}/{uuid.uuid4().hex}"
    loaded = [{name: torch.zeros_like(t) for name, t in state.items()} for _ in range(2)]

    def torch_save():
        with fsspec.open(f"{url}/file", "wb") as file:
            torch.save(state, file)

    def torch_load():
        with fsspec.open(f"{url}/file") as file:
            loaded.append(torch.load(file))

    writer, reader = StorageWriter(f"{url}/own", client), StorageReader(f"{url}/own", client)
    calls = {
        "torch.save through fsspec": torch_save,
        "torch.load through fsspec": torch_load,
        "dcp.save(checkpoint_id=url)": lambda: dcp.save(state, checkpoint_id=f"{url}/dcp"),
        "dcp.load(checkpoint_id=url)": lambda: dcp.load(loaded[0], checkpoint_id=f"{url}/dcp"),
        "StorageWriter": lambda: dcp.save(state, storage_writer=writer),
        "StorageReader": lambda: dcp.load(loaded[1], storage_reader=reader),
    }
    costs = {title: measure(call) for title, call in calls.items()}
    assert all(torch.equal(one[name], state[name]) for one in loaded for name in state)
    return costs


def main():
    from objstore_rdma._transfer.checksum import ALGORITHM  # release 0.5 lacks this module

    endpoints = Cluster.from_environment().endpoints
    os.environ.update(OBJSTORE_RDMA="require", OBJSTORE_ENDPOINTS=",".join(endpoints))
    warnings.filterwarnings("ignore", "torch.distributed is|fsync not supported")
    fsspec.register_implementation("s3", ObjstoreFileSystem, clobber=True)
    state = {str(i): torch.rand(TENSOR_BYTES // 4) for i in range(SIZE // TENSOR_BYTES)}
    with Client(endpoints) as client:
        client.create_bucket(BUCKET)
        rounds = [one_round(client, state) for _ in range(ROUNDS + 1)][1:]  # the first warms up
    print(f"PyTorch {torch.__version__}, {ALGORITHM}. CPU s/GiB: median (range).\n")
    print(f"| {len(state)} tensors of {TENSOR_BYTES >> 10} KiB ", end="")
    print("| All threads | Serial | Ceiling, GB/s |\n|---|---|---|---|")
    for title in rounds[0]:
        columns = list(zip(*(one[title] for one in rounds), strict=True))
        cells = [f"{statistics.median(c):.2f} ({min(c):.2f} to {max(c):.2f})" for c in columns]
        ceiling = GIB / 1e9 / statistics.median(columns[1])
        print(f"| {title} | {' | '.join(cells)} | {ceiling:.1f} |")


if __name__ == "__main__":
    main()
