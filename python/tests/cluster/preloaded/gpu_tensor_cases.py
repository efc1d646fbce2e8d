"""What async_save copies and pins, by the emulated driver's counts. See also tests/gpu."""

import ctypes
import gc
import os
import threading
import zlib
from concurrent.futures import ThreadPoolExecutor

import pytest
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from gpu_driver import (
    DRIVER,
    USER_STREAM,
    clear,
    enable,
    graph_capture,
    variable,
)
from torch.distributed._shard import sharded_tensor
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.tensor import DTensor, Shard

from gpu.gpus import EmulatedGpu
from objstore_rdma import Client
from objstore_rdma._rdma.staging import StagingPool
from objstore_rdma.checkpoint import StorageReader, StorageWriter, release_pinned_memory
from objstore_rdma.errors import Error

pytestmark = [
    pytest.mark.filterwarnings("ignore:torch.distributed is disabled"),
    pytest.mark.filterwarnings("ignore:.*use of fork"),
    pytest.mark.filterwarnings("error::objstore_rdma.errors.FallbackWarning"),
]


@pytest.fixture(params=[0, USER_STREAM], ids=["default stream", "side stream"])
def device(request, monkeypatch):
    with EmulatedGpu(on_side_stream=bool(request.param)).open(monkeypatch) as device:
        yield device


def checksums(state):
    return {name: zlib.crc32(t.reshape(-1).view(torch.uint8).numpy()) for name, t in state.items()}


class Saves:
    """Starts each async_save with a new writer. No upload begins while `uploads` is clear."""

    def __init__(self, client, bucket):
        self.client, self.bucket = client, bucket
        self.uploads = threading.Event()
        self.uploads.set()
        self._pinned_before = variable("pinned_bytes").value
        put_from = client.put_from
        client.put_from = lambda *arguments: self.uploads.wait() and put_from(*arguments)

    def writer(self, name):
        return StorageWriter(f"s3://{self.bucket}/{name}", self.client)

    def start(self, name, state, **options):
        return dcp.async_save(state, storage_writer=self.writer(name), **options)

    def stored(self, name):
        """Returns the checksums of a checkpoint's tensors."""
        reader = StorageReader(f"s3://{self.bucket}/{name}", self.client)
        entries = reader.read_metadata().state_dict_metadata
        assert not any(entry.properties.pin_memory for entry in entries.values())
        state = {n: torch.zeros(e.size, dtype=e.properties.dtype) for n, e in entries.items()}
        dcp.load(state, storage_reader=reader)
        return checksums(state)

    def pinned_bytes(self):
        return variable("pinned_bytes").value - self._pinned_before


@pytest.fixture
def saves(cluster, bucket, device, monkeypatch):
    monkeypatch.setattr(torch.Tensor, "is_pinned", lambda _: True)
    with Client(cluster.endpoints, require_rdma=True, part_size=5 << 20) as client:
        saves = Saves(client, bucket)
        gc.disable()  # no reuse may depend on a collection
        yield saves
        gc.enable()
        saves.uploads.set()
        release_pinned_memory()
        assert saves.pinned_bytes() == 0


one_stream = pytest.mark.parametrize("device", [0], indirect=True)


def test_a_second_async_save_pins_nothing_and_copies_once(saves, device, monkeypatch):
    tensors, _ = device.new_state()
    other = EmulatedGpu(bool(device.stream), ordinal=1)
    for i in range(8):
        tensors[f"other {i}"] = other.empty((700_001,), torch.uint8)
    size = sum(tensor.nbytes for tensor in tensors.values())
    state = tensors | {"tied": tensors["long"].detach()}

    def step():
        sums = {name: device.fill(tensor) for name, tensor in tensors.items()}
        return sums | {"tied": sums["long"]}

    planner = dcp.DefaultSavePlanner()  # it holds on to the first copy
    saves.start("first", state, planner=planner).result()
    expected, waits = step(), (ctypes.c_long * 2).in_dll(DRIVER, "waits")
    waits[:] = 0, 0
    clear("pins", "copied_bytes", "pageable_copies")
    saves.uploads.clear()
    with monkeypatch.context() as patch:
        patch.delattr(StagingPool, "copy")  # so no part can be gathered
        future = saves.start("second", state, planner=planner)
        step()
        DRIVER.drain(device.stream)
        saves.uploads.set()
        future.result()
    counts = [variable(name).value for name in ("pins", "copied_bytes", "pageable_copies")]
    assert (counts, waits[:]) == ([0, size, 0], [1, 1])
    assert size < saves.pinned_bytes() < 1.1 * size
    assert saves.stored("second") == expected


@one_stream
@pytest.mark.parametrize("settings", [[], ["cannot_pin"]])
def test_overlapping_saves_share_no_memory(saves, device, settings):
    enable(*settings)
    saves.uploads.clear()
    (first, one), (second, two) = device.new_state(), device.new_state()
    futures = [saves.start("one", first), saves.start("two", second)]
    assert saves.pinned_bytes() // (6 << 20) == (0 if settings else 1)
    release_pinned_memory()
    assert saves.pinned_bytes() == 0
    saves.uploads.set()
    for future in futures:
        future.result()
    assert (saves.stored("one"), saves.stored("two")) == (one, two)


def small_state(device, size=100_000):
    tensor = device.empty((size,), torch.uint8)
    return {"w": tensor}, {"w": device.fill(tensor)}


@one_stream
def test_a_copy_that_the_program_holds_is_never_overwritten(saves, device):
    class Remembering(dcp.DefaultSavePlanner):
        pass

    (first, one), (second, two), planner = small_state(device), small_state(device), Remembering()
    saves.start("one", first, planner=planner).result()
    staged = saves.writer("two").stage(second)
    dcp.save(staged, storage_writer=saves.writer("two"))
    saves.start("three", small_state(device)[0]).result()
    assert (checksums(planner.state_dict), checksums(staged)) == (one, two)
    assert (saves.stored("one"), saves.stored("two")) == (one, two)
    if not (child := os.fork()):
        try:
            release_pinned_memory()
            os._exit(checksums(staged) != two)
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0


@one_stream
def test_one_state_stays_pinned_through_failures_and_other_sizes(saves, device):
    state, _ = small_state(device)
    enable("copies_fail")
    with pytest.raises(Error, match="cuMemcpyAsync"):
        saves.start("step", state)
    assert saves.pinned_bytes() == 0
    clear("copies_fail")
    failed = dcp.async_save(state, storage_writer=StorageWriter("s3://absent/step", saves.client))
    assert failed.exception()
    for size, pinned in (100_000, 1), (300_000, 3), (200_000, 3):
        state, expected = small_state(device, size)
        saves.start("step", state).result()
        assert (saves.stored("step"), saves.pinned_bytes() // 100_000) == (expected, pinned)
    release_pinned_memory()
    saves.start("step", {str(i): device.empty((), torch.int64) for i in range(9)}).result()
    assert saves.pinned_bytes() == 0  # their framing would be far more than a tenth


@one_stream
def test_async_save_takes_every_kind_of_tensor_beside_a_capture(saves, device, monkeypatch):
    def queue_copy(target, source, non_blocking=False):
        """Gathers a column, as PyTorch would on the current stream."""
        if not source.is_cuda:
            return host_copy(target, source)
        mode = ctypes.c_int(2)
        DRIVER.cuThreadExchangeStreamCaptureMode(ctypes.byref(mode))
        assert (non_blocking, mode.value) == (True, 2)  # the relaxed mode
        for i in range(len(source)):
            DRIVER.launch(target[i].data_ptr(), source[i].data_ptr(), 1, device.stream)
        return target

    host_copy = torch.Tensor.copy_
    local, shard = (device.empty((100_000,), torch.uint8) for _ in range(2))
    matrix, host = EmulatedGpu(False, ordinal=1).empty((5, 2), torch.uint8), torch.rand(3, 2).T
    expected = {"distributed": device.fill(local), "sharded": device.fill(shard)}
    values = torch.arange(10, dtype=torch.uint8)
    DRIVER.launch(matrix.data_ptr(), values.data_ptr(), 10, device.stream)
    expected |= checksums({"column": values[1::2].clone(), "host": host}) | {"empty": 0}
    dist.init_process_group("gloo", store=dist.HashStore(), rank=0, world_size=1)
    try:
        with monkeypatch.context() as patch:
            patch.setattr(torch.Tensor, "is_pinned", lambda _: False)
            shards = [sharded_tensor.Shard.from_tensor_and_offsets(shard, [0], rank=0)]
            sharded = sharded_tensor.init_from_local_shards(shards, 100_000)
        state = {
            "distributed": DTensor.from_local(local, init_device_mesh("cpu", (1,)), [Shard(0)]),
            "sharded": sharded,
            "column": matrix[:, 1],
            "host": host,
            "empty": matrix[:0],
        }
        with monkeypatch.context() as patch, graph_capture(), ThreadPoolExecutor() as other:
            patch.setattr(torch.Tensor, "copy_", queue_copy)
            other.submit(saves.start, "step", state).result().result()
    finally:
        dist.destroy_process_group()
    assert saves.pinned_bytes() > 200_000
    assert saves.stored("step") == expected
