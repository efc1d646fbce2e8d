"""Measures the bytes and the memory that loading a checkpoint takes. Run `make bench-python`.

The checkpoint is a small transformer with its AdamW state. The nodes count the bytes. Each reader
runs in a new process, whose growth in resident memory includes the client and the tensors.
"""

import multiprocessing
import re
import warnings
import zlib
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import s3fs
import torch
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint._fsspec_filesystem import FsspecReader

from harness import Cluster
from objstore_rdma import Client
from objstore_rdma.checkpoint import StorageReader, StorageWriter

BUCKET = "checkpoint-load"
URL = f"s3://{BUCKET}/step-1"
VOCABULARY, WIDTH, HEADS, LAYERS = 32_000, 512, 8, 8
READERS = {
    "RDMA": lambda nodes: StorageReader(URL, client=Client(nodes, require_rdma=True)),
    "HTTP": lambda nodes: StorageReader(URL, client=Client(nodes, transport="http")),
    "s3fs": lambda nodes: FsspecReader(URL, endpoint_url=nodes[0]),
}

warnings.filterwarnings("ignore", "torch.distributed is")  # one process is intended


def training_state():
    layers = [torch.nn.TransformerEncoderLayer(WIDTH, HEADS) for _ in range(LAYERS)]
    model = torch.nn.Sequential(torch.nn.Embedding(VOCABULARY, WIDTH), *layers)
    optimizer = torch.optim.AdamW(model.parameters())
    model(torch.randint(VOCABULARY, (16, 1))).square().mean().backward()
    optimizer.step()
    state = {f"model.{name}": tensor for name, tensor in model.state_dict().items()}
    for name, parameter in model.named_parameters():
        state |= {f"optimizer.{name}.{k}": v for k, v in optimizer.state[parameter].items()}
    return state


def checksums(state):
    return {name: zlib.crc32(tensor.numpy()) for name, tensor in state.items()}


def memory_bytes(field):
    return 1024 * int(re.search(rf"{field}:\s*(\d+)", Path("/proc/self/status").read_text())[1])


def load(reader, endpoints, shapes):
    """Returns the peak growth of resident memory, and the checksums of what was loaded."""
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    before = memory_bytes("VmRSS")
    state = {name: torch.zeros(shape) for name, shape in shapes.items()}
    dcp.load(state, storage_reader=READERS[reader](endpoints))
    return memory_bytes("VmHWM") - before, checksums(state)


def served_bytes(cluster):
    by_http = cluster.metric("objstore_s3_sent_bytes_total")
    return by_http + cluster.metric("objstore_s3_rdma_bytes_total")


def main():
    cluster = Cluster.from_environment()
    state = training_state()
    with Client(cluster.endpoints, require_rdma=True) as client:
        client.create_bucket(BUCKET)
        dcp.save(state, storage_writer=StorageWriter(URL, client=client))
    size = sum(tensor.nbytes for tensor in state.values())
    shapes = {name: tensor.shape for name, tensor in state.items()}
    print(f"torch {torch.__version__}, s3fs {s3fs.__version__}.")
    print(f"{len(state)} tensors, {size >> 20} MiB. Targets: at most 1.05 and 1.55.\n")
    print("| Reader | Bytes read / data | Peak memory growth / data |\n|---|---|---|")
    for reader in READERS:
        before = served_bytes(cluster)
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            growth, loaded = process.submit(load, reader, cluster.endpoints, shapes).result()
        assert loaded == checksums(state)
        print(f"| {reader} | {(served_bytes(cluster) - before) / size:.3f} | {growth / size:.3f} |")


if __name__ == "__main__":
    main()
