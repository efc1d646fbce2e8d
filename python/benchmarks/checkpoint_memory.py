"""Measures the memory that a save needs beyond its tensors. Run it with `make bench-python`.

That is the peak growth of a new process that already has its tensors. It includes the client.
"""

import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import torch.distributed.checkpoint as dcp
from checkpoint_cost import KIB, MIB, make_state
from checkpoint_load import memory_bytes

from harness import Cluster
from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageWriter

BUCKET = "checkpoint-memory"
SIZES = (256 * MIB, 2560 * MIB)
# The size of a tensor, `threads`, and whether the writer has to copy the tensors.
CASES = [(4 * MIB, 1024, False), (64 * KIB, 16, False), (4 * MIB, 16, True)]


def save(size, tensor_bytes, threads, transposed):
    """Returns the peak growth of resident memory."""
    endpoints = Cluster.from_environment().endpoints
    state = make_state(size, tensor_bytes)
    if transposed:
        state = {name: tensor.T for name, tensor in state.items()}
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    before = memory_bytes("VmRSS")
    with Client(endpoints, require_rdma=True, threads=threads) as client:
        client.create_bucket(BUCKET)
        dcp.save(state, storage_writer=StorageWriter(f"s3://{BUCKET}/step", client))
    return memory_bytes("VmHWM") - before


def in_new_process(*arguments):
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        return process.submit(save, *arguments).result()


def main():
    print("MiB that a save needs beyond its tensors. Target: at most 512.\n")
    print(f"| Tensors | Threads | {' | '.join(f'{size // MIB} MiB' for size in SIZES)} |")
    print("|---|---|---|---|")
    for case in CASES:
        cells = [str(in_new_process(size, *case) // MIB) for size in SIZES]
        tensor_bytes, threads, transposed = case
        title = f"{tensor_bytes // KIB} KiB{', transposed' if transposed else ''}"
        print(f"| {title} | {threads} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
