"""Checkpoints and safetensors with imitated CUDA tensors.

PyTorch has no CUDA here, so a tensor counts as one if its bytes are on an emulated GPU. The CPU
cannot touch those, and a "kernel" runs only when someone waits for its stream. So without that wait
a save stores old values, and a kernel that precedes a load overwrites what was loaded.
"""

import ctypes
import math
import zlib
from types import SimpleNamespace

import pytest
import torch
import torch.distributed.checkpoint as dcp
from gpu_driver import (
    ADDRESS,
    CONTENTS,
    DRIVER,
    GPU_BYTES,
    OFFSET,
    USER_STREAM,
    clean_driver,
    enable,
)

from objstore_rdma import Client, safetensors
from objstore_rdma.checkpoint import StorageReader, StorageWriter

START = ADDRESS - OFFSET + (16 << 20)
SHAPES = {
    "long": (torch.float32, (1536, 1024)),
    "short": (torch.bfloat16, (100, 33)),
    "scalar": (torch.int64, ()),
}

pytestmark = [
    pytest.mark.filterwarnings("ignore:torch.distributed is disabled"),
    pytest.mark.filterwarnings("error::objstore_rdma.errors.FallbackWarning"),
]


class Device:
    def __init__(self, stream):
        self.stream = stream
        self._next = START
        self._inputs = []

    def empty(self, shape, dtype):
        size = math.prod(shape) * dtype.itemsize
        memory = (ctypes.c_char * size).from_address(self._next)
        self._next += size + -size % 512
        return torch.frombuffer(memory, dtype=dtype).view(shape)

    def fill(self, tensor):
        """Queues a kernel that writes random bytes, and returns their checksum."""
        self._inputs.append(torch.randint(256, (tensor.nbytes,), dtype=torch.uint8))
        DRIVER.launch(tensor.data_ptr(), self._inputs[-1].data_ptr(), tensor.nbytes, self.stream)
        return zlib.crc32(self._inputs[-1].numpy())

    def new_state(self):
        """Returns tensors, and the checksums that they will have once the stream has run."""
        state = {name: self.empty(shape, dtype) for name, (dtype, shape) in SHAPES.items()}
        return state, {name: self.fill(tensor) for name, tensor in state.items()}

    def verify(self, state, expected):
        """Lets the GPU catch up first. No assertion names a tensor: printing one would crash."""
        DRIVER.drain(self.stream)
        found = {
            name: zlib.crc32(ctypes.string_at(t.data_ptr() - ADDRESS + CONTENTS, t.nbytes))
            for name, t in state.items()
        }
        assert found == expected


@pytest.fixture(params=[0, USER_STREAM], ids=["default stream", "side stream"])
def device(request, monkeypatch):
    device, host_empty = Device(request.param), torch.empty

    def on_gpu(tensor):
        return 0 <= tensor.data_ptr() - START < GPU_BYTES

    def empty(*shape, **options):
        if torch.device(options.get("device", "cpu")).type != "cuda":
            return host_empty(*shape, **options)
        tensor = device.empty(*shape, options["dtype"])
        device.fill(tensor)  # PyTorch reuses a freed block that a queued kernel still writes
        return tensor

    stream = SimpleNamespace(cuda_stream=device.stream)
    monkeypatch.setattr(torch.Tensor, "is_cuda", property(on_gpu))
    monkeypatch.setattr(torch.Tensor, "is_cpu", property(lambda tensor: not on_gpu(tensor)))
    monkeypatch.setattr(torch.cuda, "current_stream", lambda _: stream)
    monkeypatch.setattr(torch, "empty", empty)
    with clean_driver():
        enable("has_dmabuf")
        yield device
        DRIVER.drain(device.stream)


@pytest.fixture(params=["direct", "staged"])
def client(request, cluster, monkeypatch):
    monkeypatch.setenv("OBJSTORE_GPU", request.param)
    with Client(cluster.endpoints, require_rdma=True, checksum=False, part_size=5 << 20) as client:
        yield client
        assert client.stats().gpu_staged_bytes
        assert bool(client.stats().gpu_direct_bytes) == (request.param == "direct")


def test_a_checkpoint_round_trips(bucket, client, device):
    saved, expected = device.new_state()
    dcp.save(saved, storage_writer=StorageWriter(f"s3://{bucket}/step", client))
    loaded, _ = device.new_state()
    dcp.load(loaded, storage_reader=StorageReader(f"s3://{bucket}/step", client))
    device.verify(loaded, expected)


def test_safetensors_round_trip(bucket, client, device):
    key = "model.safetensors"
    saved, expected = device.new_state()
    safetensors.save_file(client, bucket, key, saved)
    device.verify(safetensors.load_file(client, bucket, key, device="cuda"), expected)
    weights = safetensors.iter_weights(f"s3://{bucket}/{key}", client, device="cuda")
    device.verify(dict(weights), expected)
    loaded, _ = device.new_state()
    safetensors.load_into(client, bucket, key, loaded)
    device.verify(loaded, expected)
