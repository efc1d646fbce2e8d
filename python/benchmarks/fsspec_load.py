"""Compares the client's CPU time for a checkpoint load through fsspec with that of plain s3fs.

Run it with `make bench-python`. The time is that of the whole call, including PyTorch's own work,
on all threads except the emulated adapter's. That adapter pins no memory. It also takes the page
faults of new tensors, for which a real client pays when it registers them.
"""

import os
import statistics
import time
import warnings

import fsspec
import s3fs
import torch
import torch.distributed.checkpoint as dcp
from client_cpu import adapter_seconds

from harness import Cluster
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

FILE, FOLDER = "s3://fsspec-load/model.pt", "s3://fsspec-load/step-1"
LAYERS = int(os.environ.get("BENCH_LAYERS", "4"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
HIDDEN, INNER, KV, VOCABULARY = 2048, 5632, 256, 32000  # of a Llama with 1.1 billion parameters
SYSTEMS = {"s3fs": s3fs.S3FileSystem, "RDMA": ObjstoreFileSystem}


def make_state():
    """Returns bf16 tensors of 4 KiB, 1 MiB, 8 MiB, 22 MiB and 125 MiB."""
    layer = {
        "q": (HIDDEN, HIDDEN),
        "k": (KV, HIDDEN),
        "v": (KV, HIDDEN),
        "o": (HIDDEN, HIDDEN),
        "gate": (INNER, HIDDEN),
        "up": (INNER, HIDDEN),
        "down": (HIDDEN, INNER),
        "input_norm": (HIDDEN,),
        "post_norm": (HIDDEN,),
    }
    shapes = {"embedding": (VOCABULARY, HIDDEN)}
    shapes.update({f"layers.{i}.{name}": layer[name] for i in range(LAYERS) for name in layer})
    return {name: torch.rand(shape, dtype=torch.bfloat16) for name, shape in shapes.items()}


def torch_load(_):
    with fsspec.open(FILE) as file:
        return torch.load(file)


def dcp_load(target):
    dcp.load(target, checkpoint_id=FOLDER)
    return target


def cpu_ms(system, load, state):
    fsspec.register_implementation("s3", system, clobber=True)
    target = {name: torch.zeros_like(tensor) for name, tensor in state.items()}
    adapter, process = adapter_seconds(), time.process_time()
    loaded = load(target)
    seconds = (time.process_time() - process) - (adapter_seconds() - adapter)
    assert all(torch.equal(loaded[name], tensor) for name, tensor in state.items())
    return 1000 * seconds


def main():
    cluster = Cluster.from_environment()
    cluster.s3.create_bucket(Bucket="fsspec-load")
    os.environ.update(OBJSTORE_RDMA="require", OBJSTORE_ENDPOINTS=",".join(cluster.endpoints))
    warnings.filterwarnings("ignore", "torch.distributed is|fsync not supported")
    fsspec.register_implementation("s3", ObjstoreFileSystem, clobber=True)
    state = make_state()
    with fsspec.open(FILE, "wb") as file:
        torch.save(state, file)
    dcp.save(state, checkpoint_id=FOLDER)

    mib = sum(tensor.nbytes for tensor in state.values()) >> 20
    print(f"s3fs {s3fs.__version__}, PyTorch {torch.__version__}. Target: a ratio of at most 0.3.")
    print(f"\n| {len(state)} tensors, {mib} MiB | s3fs, CPU ms | RDMA, CPU ms | Ratio |")
    print("|---|---|---|---|")
    for title, load in (("torch.load", torch_load), ("dcp.load", dcp_load)):
        rounds = [[cpu_ms(s, load, state) for s in SYSTEMS.values()] for _ in range(ROUNDS + 1)]
        columns = list(zip(*rounds[1:], strict=True))  # the first round only warms up
        cells = [f"{statistics.median(c):.0f} ({min(c):.0f} to {max(c):.0f})" for c in columns]
        theirs, ours = map(statistics.median, columns)
        print(f"| {title} | {' | '.join(cells)} | {ours / theirs:.3f} |")


if __name__ == "__main__":
    main()
