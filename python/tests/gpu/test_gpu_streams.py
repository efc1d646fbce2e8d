"""Transfers beside the program's own work on the GPU."""

import zlib
from concurrent.futures import ThreadPoolExecutor

import pytest
import torch
import torch.distributed.checkpoint as dcp
from gpus import EMULATED, MIB, checksum, noise, on_both_streams

from objstore_rdma import safetensors
from objstore_rdma._buffers import cuda
from objstore_rdma.checkpoint import StorageReader, StorageWriter, release_pinned_memory

LONG = (5 * MIB + 1,)
# run.py starts a process for each test, so a first transfer also finds CUDA's resources missing.
first_and_later = pytest.mark.parametrize("earlier", [0, 1], ids=["first", "later"])


def copy_through_store(client, bucket, source, target):
    client.put_from(bucket, "key", source)
    client.get_into(bucket, "key", target)


@on_both_streams
def test_an_upload_and_a_download_wait_for_queued_work(gpu, bucket, client):
    tensor = gpu.empty(LONG)
    if not EMULATED:  # a first transfer may be slower than the kernel, or wait by accident
        copy_through_store(client, bucket, tensor, tensor)
    expected = gpu.fill(tensor)
    client.put_from(bucket, "key", tensor)
    assert zlib.crc32(client.get_bytes(bucket, "key")) == expected
    gpu.fill(tensor)
    client.get_into(bucket, "key", tensor)
    gpu.verify({"tensor": tensor}, {"tensor": expected})


@on_both_streams
def test_a_checkpoint_round_trips(gpu, bucket, client):
    saved, expected = gpu.new_state()
    dcp.save(saved, storage_writer=StorageWriter(f"s3://{bucket}/step", client))
    loaded, _ = gpu.new_state()
    dcp.load(loaded, storage_reader=StorageReader(f"s3://{bucket}/step", client))
    gpu.verify(loaded, expected)
    assert client.stats().gpu_staged_bytes


@on_both_streams
def test_safetensors_round_trip(gpu, bucket, client):
    key = "model.safetensors"
    saved, expected = gpu.new_state()
    safetensors.save_file(client, bucket, key, saved)
    gpu.verify(safetensors.load_file(client, bucket, key, device="cuda"), expected)
    weights = safetensors.iter_weights(f"s3://{bucket}/{key}", client, device="cuda")
    gpu.verify(dict(weights), expected)
    loaded, _ = gpu.new_state()
    safetensors.load_into(client, bucket, key, loaded)
    gpu.verify(loaded, expected)
    assert client.stats().gpu_staged_bytes


@pytest.mark.real_gpu("gets such cases from gpu_tensor_cases.py")
@on_both_streams
def test_async_save_stores_the_values_between_queued_and_later_work(gpu, bucket, new_client):
    client, (tensors, _), expected = new_client(), gpu.new_state(), {}
    for name in ("first", "second", "after a release"):
        if name == "after a release":
            release_pinned_memory()
        sums = dict(zip(tensors, gpu.fill_all(tensors.values()), strict=True))
        state = tensors | {"transposed": tensors["long"].t()}
        writer = StorageWriter(f"s3://{bucket}/{name}", client)
        upload = dcp.async_save(state, storage_writer=writer)
        expected[name] = sums | {"transposed": checksum(gpu.to_host(state["transposed"]))}
        for tensor in tensors.values():
            tensor.zero_()
        upload.result()
    for name, sums in expected.items():
        loaded = {key: gpu.empty(tensor.shape, tensor.dtype) for key, tensor in state.items()}
        dcp.load(loaded, storage_reader=StorageReader(f"s3://{bucket}/{name}", client))
        gpu.verify(loaded, sums)


@pytest.mark.real_gpu("gets such cases from gpu_tensor_cases.py")
@first_and_later
def test_async_save_leaves_a_graph_capture_valid(gpu, bucket, new_client, earlier):
    client, (state, expected), url = new_client(), gpu.new_state(), f"s3://{bucket}/step"

    def save():
        dcp.async_save(state, storage_writer=StorageWriter(url, client)).result()

    for _ in range(earlier):
        save()
    with ThreadPoolExecutor() as other, gpu.graph_capture():
        other.submit(save).result()
    gpu.fill_all(state.values())
    dcp.load(state, storage_reader=StorageReader(url, client))
    gpu.verify(state, expected)


@pytest.mark.real_gpu("runs no kernels")
@on_both_streams
def test_a_load_converts_types_and_layouts_behind_queued_work(gpu, bucket, new_client):
    """The load is long enough to reuse its host memory while the GPU is still busy."""
    client, weights = new_client(), {f"w{i}": torch.rand(2048, 2048) for i in range(48)}
    safetensors.save_file(client, bucket, "key", weights)
    loaded = {name: gpu.empty((2048, 2048), torch.bfloat16) for name in weights}
    loaded["w0"] = gpu.empty((2048, 2048), torch.float32).t()
    gpu.fill(loaded["w1"])
    safetensors.load_into(client, bucket, "key", loaded)
    gpu.verify(loaded, {n: checksum(weights[n].to(t.dtype)) for n, t in loaded.items()})


@first_and_later
@on_both_streams
def test_a_long_kernel_on_another_stream_delays_nothing(gpu, bucket, client, earlier):
    source, target = gpu.empty(LONG), gpu.empty(LONG)
    expected = gpu.fill(source)
    for _ in range(earlier):
        copy_through_store(client, bucket, target, target)
    with gpu.long_kernel():
        copy_through_store(client, bucket, source, target)
    gpu.verify({"target": target}, {"target": expected})


@first_and_later
def test_transfers_on_another_thread_leave_a_graph_capture_valid(gpu, bucket, client, earlier):
    (saved, expected), (loaded, _) = gpu.new_state(), gpu.new_state()
    target = gpu.empty(saved["long"].shape, saved["long"].dtype)
    wider, url = gpu.empty(target.shape, torch.float64), f"s3://{bucket}/model"

    def transfer():
        copy_through_store(client, bucket, saved["long"], target)
        safetensors.save_file(client, bucket, "model", saved)
        safetensors.load_into(client, bucket, "model", loaded)
        if not EMULATED:  # Its driver does not see PyTorch's allocations and kernels.
            new = safetensors.load_file(client, bucket, "model", device="cuda")
            assert new.keys() == dict(safetensors.iter_weights(url, client, device="cuda")).keys()
            safetensors.load_into(client, bucket, "model", {"long": wider})

    for _ in range(earlier):
        transfer()
    gpu.fill_all([target, *loaded.values()])
    gpu.synchronize()
    with ThreadPoolExecutor() as other, gpu.graph_capture():
        other.submit(transfer).result()
    gpu.verify(loaded | {"target": target}, expected | {"target": expected["long"]})


def test_three_calls_of_32_threads_exhaust_the_pinned_pool(gpu, bucket, new_client, monkeypatch):
    part, parts = (5 * MIB, 2) if EMULATED else (32 * MIB, 32)
    if EMULATED:  # its GPUs are smaller than the pool
        monkeypatch.setattr(cuda, "MAX_PINNED_BYTES", cuda._driver().pinned_bytes + 8 * MIB)
        monkeypatch.setattr(cuda._driver(), "idle_blocks", [])
    blocks, borrow = [], cuda.Allocation.borrow_pinned

    def record(*arguments):
        blocks.append(block := borrow(*arguments))
        return block

    monkeypatch.setattr(cuda.Allocation, "borrow_pinned", record)
    monkeypatch.setenv("OBJSTORE_GPU", "staged")
    client, data = new_client(threads=32, part_size=part), noise(part * parts)
    client.put_from(bucket, "key", data)
    tensors = {str(i): gpu.empty(data.shape) for i in range(3)}
    expected = dict.fromkeys(tensors, checksum(data))
    with ThreadPoolExecutor(3) as calls:
        list(calls.map(lambda key: client.get_into(bucket, "key", tensors[key]), tensors))
        gpu.verify(tensors, expected)
        list(calls.map(lambda key: client.put_from(bucket, key, tensors[key]), tensors))
    for key in tensors:
        client.get_into(bucket, key, data.zero_())
        assert checksum(data) == expected[key]
    assert sum(block.size for block in set(blocks) if block) <= cuda.MAX_PINNED_BYTES
    assert None in blocks, "the pool was never exhausted, so the test proves nothing"
