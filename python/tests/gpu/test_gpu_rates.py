"""Prints rates and does not judge them. It fails if a load brings wrong bytes.

run.py runs this file last and alone. The store is one node on the same host.
"""

import itertools
import time

import pytest
import torch
import torch.distributed.checkpoint as dcp
from gpus import DRIVER, EMULATED, MIB, ROUTE, checksum, note

from objstore_rdma import safetensors
from objstore_rdma.checkpoint import StorageReader, StorageWriter, release_pinned_memory

pytestmark = pytest.mark.soak

STATE_BYTES, LONG_MIB = (48 * MIB, 24) if EMULATED else (1008 * MIB, 112)
MAX_ROUNDS, ENOUGH_SECONDS = 4, 2.5
each_size = pytest.mark.parametrize("mib", [3, LONG_MIB])


def report(what, seconds, setting):
    rate = STATE_BYTES / seconds / 1e9
    note(f"{what:<54}{rate:7.2f} GB/s {1e3 * seconds:7.0f} ms  ({setting})")


def timed(gpu, call):
    gpu.synchronize()
    began = time.perf_counter()
    result = call()
    gpu.synchronize()
    return time.perf_counter() - began, result


def measure(gpu, what, call, setting=ROUTE):
    """Reports the fastest of a few rounds."""
    rounds = []
    while len(rounds) < MAX_ROUNDS and sum(rounds) < ENOUGH_SECONDS:
        rounds.append(timed(gpu, call)[0])
    report(what, min(rounds), setting)


def new_state(gpu, mib):
    count = STATE_BYTES // (mib * MIB)
    return gpu.new_state({f"w{i}": (torch.bfloat16, (mib * 512, 1024)) for i in range(count)})


def test_the_bus(gpu):
    note(f"Each row moves {STATE_BYTES // MIB} MiB. The store is one node on this host.")
    tensor = gpu.empty((STATE_BYTES,))
    pinned = torch.zeros(STATE_BYTES, dtype=torch.uint8, pin_memory=not EMULATED)
    measure(gpu, "bus, from pinned memory to the GPU", lambda: gpu.copy(tensor, pinned), DRIVER)
    measure(gpu, "bus, from the GPU to pinned memory", lambda: gpu.copy(pinned, tensor), DRIVER)
    measure(gpu, "bus, from the GPU to new pageable memory", lambda: gpu.to_host(tensor), DRIVER)


@each_size
def test_the_stall_of_async_save(gpu, bucket, new_client, mib):
    client, (state, expected), url = new_client(), new_state(gpu, mib), f"s3://{bucket}/step"
    stalls = []
    for _ in range(3):
        writer = StorageWriter(url, client)
        seconds, upload = timed(gpu, lambda w=writer: dcp.async_save(state, storage_writer=w))
        upload.result()
        stalls.append(seconds)
    release_pinned_memory()
    report(f"{mib} MiB tensors, stall of the first async_save", stalls[0], DRIVER)
    report(f"{mib} MiB tensors, stall of a later async_save", min(stalls[1:]), DRIVER)
    gpu.fill_all(state.values())
    dcp.load(state, storage_reader=StorageReader(url, client))
    gpu.verify(state, expected)


@each_size
def test_saves_and_loads(gpu, bucket, new_client, mib):
    client, (state, expected) = new_client(), new_state(gpu, mib)
    url, key = f"s3://{bucket}/step", "model.safetensors"
    host = {name: torch.zeros(tensor.shape, dtype=tensor.dtype) for name, tensor in state.items()}

    def row(what, call):
        measure(gpu, f"{mib} MiB tensors, {what}", call)

    def iterate():
        for _ in safetensors.iter_weights(f"s3://{bucket}/{key}", client, device="cuda"):
            pass

    row("dcp.save", lambda: dcp.save(state, storage_writer=StorageWriter(url, client)))
    row("save_file", lambda: safetensors.save_file(client, bucket, key, state))
    for what, load in {
        "dcp.load": lambda: dcp.load(state, storage_reader=StorageReader(url, client)),
        "load_into": lambda: safetensors.load_into(client, bucket, key, state),
    }.items():
        gpu.fill_all(state.values())
        row(what, load)
        gpu.verify(state, expected)
    if not EMULATED:  # its allocator writes random bytes, which would be most of the time
        row("iter_weights", iterate)
    row("load_into, to host memory", lambda: safetensors.load_into(client, bucket, key, host))
    assert {name: checksum(tensor) for name, tensor in host.items()} == expected


@each_size
def test_s3fs(gpu, bucket, mib):
    pytest.importorskip("s3fs")
    state, expected = new_state(gpu, mib)
    if EMULATED:  # PyTorch's own reader and writer would touch the emulated GPU's memory
        state = {n: gpu.to_host(t).view(t.dtype).view(t.shape) for n, t in state.items()}
    setting = "host memory, HTTP" if EMULATED else f"{DRIVER}, HTTP"
    what = f"{mib} MiB tensors, s3fs"
    urls, first = (f"s3://{bucket}/{i}" for i in itertools.count()), f"s3://{bucket}/0"
    measure(gpu, f"{what}, dcp.save", lambda: dcp.save(state, checkpoint_id=next(urls)), setting)
    for tensor in state.values():
        tensor.zero_()
    measure(gpu, f"{what}, dcp.load", lambda: dcp.load(state, checkpoint_id=first), setting)
    gpu.verify(state, expected)
    seconds, upload = timed(gpu, lambda: dcp.async_save(state, checkpoint_id=next(urls)))
    report(f"{what}, stall of async_save", seconds, setting)
    upload.result()
