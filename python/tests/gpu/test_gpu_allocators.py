"""Tests that depend on where memory comes from. run.py repeats them with each allocator."""

import ctypes
import os
import zlib

import pytest
import torch
from gpus import EMULATED, MIB, checksum, noise, note, on_both_streams

from objstore_rdma import Error, safetensors
from objstore_rdma._buffers.memory import Memory

CU_DEVICE_ATTRIBUTE_DMA_BUF_SUPPORTED = 124
SETTING = os.environ.get("PYTORCH_CUDA_ALLOC_CONF", "backend:native")


def test_odd_sizes_and_offsets_leave_the_neighbouring_bytes_alone(gpu, bucket, client):
    source, target = gpu.empty((6 * MIB,)), gpu.empty((6 * MIB,))
    gpu.fill_all([source, target])
    data, expected = gpu.to_host(source), gpu.to_host(target)
    for start, at, size in [(1, 4095, 5 * MIB + 4099), (65535, 3, 70_001), (7, 6 * MIB - 1, 1)]:
        client.put_from(bucket, "key", source[start : start + size + 3])
        client.get_into(bucket, "key", target[at : at + size], offset=3)
        expected[at : at + size] = data[start + 3 : start + 3 + size]
        gpu.verify({size: target}, {size: checksum(expected)})


@pytest.mark.real_gpu("has none of PyTorch's allocators")
def test_adjacent_tensors_of_several_segments_round_trip(gpu, bucket, new_client):
    """Copies of adjacent tensors are merged, which CUDA allows only within one allocation."""
    shapes = {f"w{i}": (torch.uint8, (MIB // 2 if i % 2 else 2 * MIB,)) for i in range(64)}
    client, (saved, expected) = new_client(), gpu.new_state(shapes)
    by_address = sorted(saved, key=lambda name: saved[name].data_ptr())
    safetensors.save_file(client, bucket, "key", {name: saved[name] for name in by_address})
    gpu.fill_all(saved.values())
    safetensors.load_into(client, bucket, "key", saved)
    gpu.verify(saved, expected)


@pytest.mark.real_gpu("has 256 MiB for each GPU")
def test_a_tensor_above_four_gib_round_trips(gpu, bucket, new_client):
    client, size = new_client(checksum=False), (4 << 30) + 5 * MIB + 12345
    tensor = gpu.empty((size + 1,))[1:]
    chunks = tensor.split(256 * MIB)

    def values(i):
        seeded = torch.Generator(tensor.device).manual_seed(i)
        return torch.empty_like(chunks[i]).random_(generator=seeded)

    for i, chunk in enumerate(chunks):
        chunk.copy_(values(i))
    assert client.put_from(bucket, "key", tensor).size == size
    for start in (0, (2 << 30) - 500, (4 << 30) - 500, size - 1000):
        stored = zlib.crc32(client.get_bytes(bucket, "key", start, 1000))
        gpu.verify({start: tensor[start : start + 1000]}, {start: stored})
    tensor.zero_()
    client.get_into(bucket, "key", tensor)
    assert [i for i, chunk in enumerate(chunks) if not torch.equal(chunk, values(i))] == []


def supports_dmabuf():
    driver, supported, device = ctypes.CDLL("libcuda.so.1"), ctypes.c_int(), ctypes.c_int()
    driver.cuDeviceGet(ctypes.byref(device), 0)
    attribute = CU_DEVICE_ATTRIBUTE_DMA_BUF_SUPPORTED
    driver.cuDeviceGetAttribute(ctypes.byref(supported), attribute, device)
    return bool(supported)


def test_a_dmabuf_is_exported_unless_cuda_rules_out_rdma_for_the_allocator(gpu):
    """No public call shows the export unless a real adapter takes the dma-buf."""
    tensor = gpu.empty((45 * MIB,))  # it spans three of the pages of an expandable segment
    memory = Memory.of(tensor[4099:-1], writable=True)
    note(f"{SETTING}: CUDA {'rules out' if memory.gpu.forbids_rdma() else 'allows'} RDMA")
    if not EMULATED and not supports_dmabuf():
        pytest.skip("the driver has no dma-buf, which needs NVIDIA's open kernel modules")
    try:
        with memory.gpu.export(memory.address, memory.size) as (descriptor, offset):
            assert (memory.address - offset) % os.sysconf("SC_PAGESIZE") == 0
            assert "dmabuf" in os.readlink(f"/proc/self/fd/{descriptor}")
            assert EMULATED or os.lseek(descriptor, 0, os.SEEK_END) >= offset + memory.size
        note(f"{SETTING}: a dma-buf is exported")
    except Error as error:
        if SETTING == "backend:native" or not memory.gpu.forbids_rdma():
            raise
        note(f"{SETTING}: no dma-buf: {error}")


@pytest.mark.real_gpu("has none of PyTorch's allocators")
def test_pytorch_uses_the_allocator_that_was_asked_for(gpu):
    _held = gpu.empty((MIB,))
    found = f"backend:{torch.cuda.get_allocator_backend()}"
    if found == "backend:native" and torch.cuda.memory_snapshot()[0]["is_expandable"]:
        found = "expandable_segments:True"
    assert found == SETTING


@on_both_streams
def test_a_dropped_weight_is_not_overwritten_while_a_kernel_reads_it(gpu, bucket, new_client):
    client = new_client()
    weights = {f"w{i}": noise(5 * MIB if i % 2 else 100_000) for i in range(8)}
    safetensors.save_file(client, bucket, "model.safetensors", weights)
    copies, addresses = {name: gpu.empty(weight.shape) for name, weight in weights.items()}, []
    url = f"s3://{bucket}/model.safetensors"
    for name, tensor in safetensors.iter_weights(url, client, device="cuda", read_ahead=6 * MIB):
        gpu.delay()
        gpu.copy(copies[name], tensor)
        addresses.append(tensor.data_ptr())
        del tensor
    gpu.verify(copies, {name: checksum(weight) for name, weight in weights.items()})
    assert len(set(addresses)) < len(weights), "no memory was reused, so the test proves nothing"
