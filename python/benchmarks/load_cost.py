"""Compares a load's interpreter time with the last release's. Run it with `make bench-python`.

One process loads host tensors from one node. Long copies run without the interpreter's lock, so
they are skipped here, and the node's process pays for the emulated WRITEs. The CPU time that
remains limits one process, whatever the network. A port of 400 Gb/s delivers a GiB in 22 ms.

BENCH_SHAPES and BENCH_CALLS choose rows, separated by commas. BENCH_MIB is the size of the model.
BENCH_COPIES=1 makes the copies, and checks the loaded bytes. BENCH_GPU=1 instead puts the tensors
of up to 1000 MiB on an emulated GPU, whose driver skips long copies too.
"""

import ctypes
import gc
import itertools
import os
import re
import sys
import tempfile
import time
import uuid
import warnings
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import torch
import torch.distributed.checkpoint as dcp
from beside_release import compare, serve_rounds
from client_cpu import adapter_seconds

from emulated_gpu import FOLDER, preload_driver
from harness import Cluster
from objstore_rdma import Client, safetensors
from objstore_rdma.checkpoint import StorageReader, StorageWriter

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
BUCKET = "load-cost"
MODEL_BYTES = int(os.environ.get("BENCH_MIB", "672")) * MIB
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "7"))
COPIES, GPU = (os.environ.get(name) == "1" for name in ("BENCH_COPIES", "BENCH_GPU"))
# The tensors of one layer, in bytes.
DENSE = [8 * KIB, *(n * MIB for n in (32, 8, 8, 32)), 8 * KIB, *[112 * MIB] * 3]  # Llama 3 8B
LAYERS = {f"{n} MiB": [n * MIB] for n in (1, 3, 5, 8, 24, 48, 112, 1024)} | {
    "dense": DENSE,
    "experts": [4 * KIB, *(n * MIB for n in (16, 2, 2, 16)), 512 * KIB, *[3 * MIB] * 384],
    "FSDP shard": [size // 8 for size in DENSE],
}
SHAPES = os.environ.get("BENCH_SHAPES", "1 MiB,3 MiB,8 MiB,112 MiB,dense,experts,FSDP shard")
CALLS = os.environ.get("BENCH_CALLS", "load_into,StorageReader")


def make_model(shape, memory):
    """Returns matrices of bfloat16 that lie one after another in memory."""
    tensors, at = {}, 0
    for i, size in enumerate(itertools.cycle(LAYERS[shape])):
        if at + size > len(memory):
            return tensors
        tensors[f"layers.{i:05}.weight"] = memory[at : at + size].view(torch.bfloat16).view(-1, 512)
        at += size
    raise AssertionError


def pattern():
    return torch.arange(MODEL_BYTES // 8, dtype=torch.int64).view(torch.uint8)


def large_gpu(folder):
    """Returns the variables that give a process the emulated driver."""
    source = (FOLDER / "libcuda.c").read_text()
    for old, new in [
        ("GPU_BYTES = 256 << 20", "GPU_BYTES = 1 << 30"),
        ("memcpy((void *)translate", "if (work->bytes < 512 << 10) memcpy((void *)translate"),
    ]:
        assert old in source
        source = source.replace(old, new)
    return {"LD_PRELOAD": preload_driver(folder, source=source), "SYSFS_PATH": f"{folder}/sys"}


def gpu_memory():
    driver = ctypes.CDLL("libcuda.so.1")
    ctypes.c_long.in_dll(driver, "has_dmabuf").value = 1
    start = ctypes.c_long.in_dll(driver, "gpu_address").value + 16 * MIB  # It is one allocation.
    torch.Tensor.is_cuda = property(lambda tensor: 0 <= tensor.data_ptr() - start < MODEL_BYTES)
    torch.Tensor.is_cpu = property(lambda tensor: not tensor.is_cuda)
    torch.cuda.current_stream = lambda _: SimpleNamespace(cuda_stream=0)
    return torch.frombuffer((ctypes.c_char * MODEL_BYTES).from_address(start), dtype=torch.uint8)


def memory_mib(field):
    return int(re.search(rf"{field}:\s+(\d+)", Path("/proc/self/status").read_text())[1]) / 1024


def cpu_seconds(call):
    """Returns the time of all threads except the emulated adapter's."""
    gc.collect(1)  # Otherwise some rows would always pay for the benchmark's own objects.
    adapter, start = adapter_seconds(), time.process_time()
    call()
    return time.process_time() - start - (adapter_seconds() - adapter)


class TimedReader(StorageReader):
    """Leaves out PyTorch's own planning."""

    def read_data(self, plan, planner):
        read, futures = super().read_data, []
        self.seconds = cpu_seconds(lambda: futures.append(read(plan, planner)))
        return futures[0]


class Side:
    def __init__(self):
        self.cluster = Cluster.from_environment()
        self.client = Client(self.cluster.endpoints, require_rdma=True, checksum=COPIES)
        self.memory = gpu_memory() if GPU else torch.zeros(MODEL_BYTES, dtype=torch.uint8)
        self.resident_mib = memory_mib("VmRSS")
        if not COPIES:
            ctypes.memmove = lambda *_: None

    def load_into(self, shape, model):
        safetensors.load_into(self.client, BUCKET, f"{shape}/model.safetensors", model)

    def get_ranges(self, shape, model):
        key = f"{shape}/model.safetensors"
        first = self.client.head(BUCKET, key).size - sum(t.nbytes for t in model.values())
        offsets = itertools.accumulate((t.nbytes for t in model.values()), initial=first)
        self.client.get_ranges(BUCKET, key, zip(offsets, model.values(), strict=False))

    def load_file(self, shape, model):
        self.keep(model, safetensors.load_file(self.client, BUCKET, f"{shape}/model.safetensors"))

    def iter_weights(self, shape, model):
        for name, tensor in safetensors.iter_weights(f"s3://{BUCKET}/{shape}", self.client):
            self.keep(model, {name: tensor})

    def keep(self, model, loaded):
        for name, tensor in loaded.items() if COPIES else ():
            model[name].copy_(tensor)

    def read_checkpoint(self, shape, model):
        self.reader = TimedReader(f"s3://{BUCKET}/checkpoints/{shape}", self.client)
        dcp.load(model, storage_reader=self.reader)

    def write_checkpoint(self, _, model):
        writer = StorageWriter(f"s3://{BUCKET}/saved/{uuid.uuid4().hex}", self.client)
        dcp.save(model, storage_writer=writer)

    def put_many(self, _, model):
        assert all(result.ok for result in self.client.put_many(BUCKET, model))

    def round(self):
        costs = {}
        named = {"StorageReader": self.read_checkpoint, "StorageWriter": self.write_checkpoint}
        requests = partial(self.cluster.metric, "objstore_s3_requests_total")
        for call, shape in itertools.product(CALLS.split(","), SHAPES.split(",")):
            model = make_model(shape, self.memory)
            size = sum(tensor.nbytes for tensor in model.values())
            check = COPIES and call not in ("StorageWriter", "put_many")
            if check:
                self.memory.zero_()
            before, self.reader = requests(), None
            seconds = cpu_seconds(partial(named.get(call) or getattr(self, call), shape, model))
            seconds = self.reader.seconds if self.reader else seconds
            costs[f"{call}, {shape}: ms/GiB"] = seconds * 1e3 * GIB / size
            costs[f"{call}, {shape}: requests/GiB"] = (requests() - before) * GIB / size
            assert not check or torch.equal(self.memory[:size], pattern()[:size])
        if not (COPIES or GPU):
            costs["Peak MiB beyond the tensors"] = memory_mib("VmHWM") - self.resident_mib
        return costs


def prepare():
    memory = pattern()
    with Client(checksum=False) as client:
        client.create_bucket(BUCKET)
        for shape in SHAPES.split(","):
            model = make_model(shape, memory)
            if set(CALLS.split(",")) - {"StorageReader", "StorageWriter", "put_many"}:
                safetensors.save_file(client, BUCKET, f"{shape}/model.safetensors", model)
            if "StorageReader" in CALLS:
                writer = StorageWriter(f"s3://{BUCKET}/checkpoints/{shape}", client)
                dcp.save(model, storage_writer=writer)


if __name__ == "__main__":
    warnings.filterwarnings("ignore", "torch.distributed is")
    if sys.argv[1:]:
        serve_rounds(Side())
    else:
        prepare()
        with tempfile.TemporaryDirectory() as name, Client() as cleaner:
            settings = {key: text for key, text in os.environ.items() if key.startswith("BENCH_")}
            compare(__file__, ROUNDS, **settings, **(large_gpu(Path(name)) if GPU else {}))
            for stored in cleaner.list_objects(BUCKET):
                cleaner.delete(BUCKET, stored.key)
