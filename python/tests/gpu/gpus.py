"""A real GPU and the emulated one behind one interface, so that a test runs on both.

The tests must find transfers that do not wait for queued work. So a real GPU runs a slow kernel
before such work, and the emulated one runs it only when someone waits for its stream. Without that
wait a save stores old values, and a kernel that precedes a load overwrites what was loaded.

PyTorch has no CUDA on the emulated driver. A tensor counts as a GPU's if its bytes are on an
emulated one. The CPU cannot touch those, so no assertion may name a tensor: printing it crashes.
"""

import ctypes
import math
import os
import weakref
import zlib
from collections import defaultdict
from contextlib import contextmanager
from types import SimpleNamespace

import numpy as np
import pytest
import torch

EMULATED = hasattr(ctypes.CDLL(None), "gpu_contents")
ADAPTER = os.environ.get("E2E_ADAPTER")  # "real", "emulated" or "none"
# The emulated adapter copies with the CPU, which cannot reach a real GPU's memory.
REACHABLE = ADAPTER == "real" or (ADAPTER == "emulated" and EMULATED)
DRIVER = "emulated driver" if EMULATED else "real GPU"  # the labels of rates
ROUTE = f"{DRIVER}, " + ("HTTP" if ADAPTER == "none" else f"{ADAPTER} adapter")
MIB = 1 << 20
SHAPES = {
    "long": (torch.float32, (1536, 1024)),
    "short": (torch.bfloat16, (100, 33)),
    "scalar": (torch.int64, ()),
}

if EMULATED:
    from cluster.preloaded import gpu_driver as driver

on_both_streams = pytest.mark.parametrize("gpu", ["default", "side"], indirect=True)


def note(text):
    """Prints a line that run.py shows even if the test passes."""
    print(f"\nnote: {text}", flush=True)


def noise(size):
    """Returns random bytes as a host tensor."""
    words = np.random.default_rng().bit_generator.random_raw(size // 8 + 1)
    return torch.from_numpy(words.view(np.uint8)[:size])


def checksum(host_tensor):
    return zlib.crc32(as_bytes(host_tensor).numpy())


def as_bytes(tensor):
    return tensor.reshape(-1).view(torch.uint8)


class Gpu:
    def fill(self, tensor):
        return self.fill_all([tensor])[0]

    def new_state(self, shapes=SHAPES):
        """Returns tensors, and the checksums that they will have once the stream has run."""
        state = {name: self.empty(shape, dtype) for name, (dtype, shape) in shapes.items()}
        return state, dict(zip(state, self.fill_all(state.values()), strict=True))

    def verify(self, state, expected):
        found = {name: checksum(self.to_host(tensor)) for name, tensor in state.items()}
        assert found == expected


class RealGpu(Gpu):
    DELAY_CYCLES = 1 << 30  # half a second at 2 GHz
    LONG_CYCLES = 30 * DELAY_CYCLES

    def __init__(self, on_side_stream):
        self.stream, self._other = torch.cuda.default_stream(), torch.cuda.Stream()
        if on_side_stream:
            self.stream, self._other = self._other, self.stream

    @contextmanager
    def open(self, _monkeypatch):
        with torch.cuda.stream(self.stream):
            yield self
        torch.cuda.synchronize()

    def empty(self, shape, dtype=torch.uint8):
        return torch.empty(shape, dtype=dtype, device="cuda")

    def delay(self):
        """Makes the work that is queued next start long after a short transfer would end."""
        torch.cuda._sleep(self.DELAY_CYCLES)

    def copy(self, to, source):
        """Queues a copy of bytes."""
        as_bytes(to).copy_(as_bytes(source), non_blocking=True)

    def fill_all(self, tensors):
        """Queues delayed writes of random bytes, and returns their checksums."""
        values = [noise(tensor.nbytes) for tensor in tensors]
        sums, sources = [checksum(v) for v in values], [v.to("cuda") for v in values]
        self.delay()
        for tensor, source in zip(tensors, sources, strict=True):
            self.copy(tensor, source)
        return sums

    def synchronize(self):
        self.stream.synchronize()

    def to_host(self, tensor):
        """Returns the bytes that a tensor has once the stream has run."""
        return as_bytes(tensor).cpu()

    @contextmanager
    def long_kernel(self):
        """Runs a kernel on another stream, and fails if it has ended before the block."""
        with torch.cuda.stream(self._other):
            torch.cuda._sleep(self.LONG_CYCLES)
        yield
        assert not self._other.query(), "the transfer has waited for the other stream"

    @contextmanager
    def graph_capture(self):
        """Captures a graph during the block, and fails unless it works afterwards."""
        counter, graph = torch.zeros(1, device="cuda").add_(1), torch.cuda.CUDAGraph()
        with torch.cuda.graph(graph):
            counter.add_(2)
            yield
            counter.add_(4)
        graph.replay()
        assert counter.item() == 7


class EmulatedGpu(Gpu):
    """RealGpu describes the methods. Like PyTorch's allocator, `empty` reuses a block at once."""

    def __init__(self, on_side_stream, ordinal=0):
        self.stream, self._other = 0, driver.USER_STREAM
        if on_side_stream:
            self.stream, self._other = self._other, self.stream
        start = driver.ADDRESS - driver.OFFSET + ordinal * driver.GPU_BYTES
        self._next, self._end = start + 2 * driver.ALLOCATION_BYTES, start + driver.GPU_BYTES // 2
        self._free = defaultdict(list)
        self._inputs = []

    @contextmanager
    def open(self, monkeypatch):
        host_empty, start = torch.empty, driver.ADDRESS - driver.OFFSET

        def on_gpu(tensor):
            return 0 <= tensor.data_ptr() - start < driver.GPUS * driver.GPU_BYTES

        def empty(*shape, **options):
            if torch.device(options.get("device", "cpu")).type != "cuda":
                return host_empty(*shape, **options)
            tensor = self.empty(*shape, options["dtype"])
            self.fill(tensor)  # PyTorch reuses a freed block that a queued kernel still writes
            return tensor

        stream = SimpleNamespace(cuda_stream=self.stream)
        monkeypatch.setattr(torch.Tensor, "is_cuda", property(on_gpu))
        monkeypatch.setattr(torch.Tensor, "is_cpu", property(lambda tensor: not on_gpu(tensor)))
        monkeypatch.setattr(torch.cuda, "current_stream", lambda _: stream)
        monkeypatch.setattr(torch, "empty", empty)
        with driver.clean_driver():
            driver.enable("has_dmabuf")
            try:
                yield self
            finally:
                self.synchronize()

    def empty(self, shape, dtype=torch.uint8):
        size = math.prod(shape) * dtype.itemsize
        if self._free[size]:
            address = self._free[size].pop()
        else:
            address, self._next = self._next, self._next + size + -size % 512
            assert self._next <= self._end, "the emulated GPU is full"
        memory = (ctypes.c_char * size).from_address(address)
        weakref.finalize(memory, self._free[size].append, address)
        return torch.frombuffer(memory, dtype=dtype).view(shape)

    def delay(self):
        pass

    def copy(self, to, source):
        driver.DRIVER.launch(to.data_ptr(), source.data_ptr(), to.nbytes, self.stream)

    def fill_all(self, tensors):
        values = [noise(tensor.nbytes) for tensor in tensors]
        self._inputs += values
        for tensor, source in zip(tensors, values, strict=True):
            self.copy(tensor, source)
        return [checksum(value) for value in values]

    def synchronize(self):
        driver.DRIVER.drain(self.stream)

    def to_host(self, tensor):
        host = torch.empty(tensor.nbytes, dtype=torch.uint8)
        self.copy(host, tensor)
        self.synchronize()
        return host

    @contextmanager
    def long_kernel(self):
        ended, yes = ctypes.c_bool(False), ctypes.c_bool(True)
        driver.DRIVER.launch(ctypes.addressof(ended), ctypes.addressof(yes), 1, self._other)
        try:
            yield
            assert not ended, "the transfer has waited for the other stream"
        finally:
            driver.DRIVER.drain(self._other)

    def graph_capture(self):
        return driver.graph_capture()
