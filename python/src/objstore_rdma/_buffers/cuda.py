"""GPU memory through the CUDA driver API (cuda.h), which is loaded on first use.

Transfers run on worker threads, which have no current CUDA context. So each operation pushes the
context of its allocation and pops it again, and the caller's own context is never changed.
"""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
import threading
from collections.abc import Callable, Iterable, Iterator
from ctypes import POINTER, byref, c_char_p, c_int, c_size_t, c_uint, c_ulonglong, c_void_p
from typing import NamedTuple

from .._threads.handover import lane
from ..errors import Error

CUDA_ERROR_OUT_OF_MEMORY = 2
CUDA_ERROR_NO_DEVICE = 100
CUDA_ERROR_NOT_SUPPORTED = 801
CU_POINTER_ATTRIBUTE_CONTEXT = 1
CU_POINTER_ATTRIBUTE_SYNC_MEMOPS = 6
CU_POINTER_ATTRIBUTE_BUFFER_ID = 7
CU_POINTER_ATTRIBUTE_IS_MANAGED = 8
CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL = 9
CU_POINTER_ATTRIBUTE_IS_GPU_DIRECT_RDMA_CAPABLE = 15
CU_MEM_RANGE_HANDLE_TYPE_DMA_BUF_FD = 1
CU_MEMHOSTALLOC_PORTABLE = 1
CU_STREAM_NON_BLOCKING = 1
CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TARGET_CURRENT_CTX = 0
CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TO_OWNER = 100

# Parameters by exported name. Every function returns a CUresult.
FUNCTIONS = {
    "cuInit": (c_uint,),
    "cuGetErrorName": (c_int, POINTER(c_char_p)),
    "cuPointerGetAttributes": (c_uint, POINTER(c_int), POINTER(c_void_p), c_ulonglong),
    "cuPointerSetAttribute": (c_void_p, c_int, c_ulonglong),
    "cuDeviceGet": (POINTER(c_int), c_int),
    "cuDeviceGetCount": (POINTER(c_int),),
    "cuDeviceGetName": (c_char_p, c_int, c_int),
    "cuDeviceGetPCIBusId": (c_char_p, c_int, c_int),
    "cuDevicePrimaryCtxRetain": (POINTER(c_void_p), c_int),
    "cuCtxPushCurrent_v2": (c_void_p,),
    "cuCtxPopCurrent_v2": (POINTER(c_void_p),),
    "cuCtxSynchronize": (),
    "cuStreamCreate": (POINTER(c_void_p), c_uint),
    "cuStreamSynchronize": (c_void_p,),
    "cuStreamDestroy_v2": (c_void_p,),
    "cuMemcpyAsync": (c_ulonglong, c_ulonglong, c_size_t, c_void_p),
    "cuMemAlloc_v2": (POINTER(c_ulonglong), c_size_t),
    "cuMemHostAlloc": (POINTER(c_void_p), c_size_t, c_uint),
    "cuFlushGPUDirectRDMAWrites": (c_int, c_int),
    "cuMemGetHandleForAddressRange": (c_void_p, c_ulonglong, c_size_t, c_int, c_ulonglong),
}

MAX_PINNED_BYTES = 1 << 30
_MIN_BLOCK_BYTES = 1 << 20
_MAX_BLOCK_BYTES = 128 << 20
_MAX_IDLE_STREAMS = 16  # for each GPU


class OutOfMemoryError(Error):
    """The driver lacks memory or address space."""


class _NoDriverError(Error):
    """libcuda is not installed."""


class PinnedBlock(NamedTuple):
    """Page-locked host memory. It is never freed, because freeing waits for the whole GPU."""

    size: int
    address: int


class _Driver:
    """libcuda, and what this process holds of it."""

    def __init__(self) -> None:
        try:
            self._library = ctypes.CDLL("libcuda.so.1")
        except OSError as error:
            raise _NoDriverError(
                f"cannot load the CUDA driver ({error}); install it, or pass host memory"
            ) from None
        for name, parameters in FUNCTIONS.items():
            if hasattr(self._library, name):
                getattr(self._library, name).argtypes = parameters
        self.pid = os.getpid()
        self._primary_contexts: dict[int, int] = {}
        self._gpus: dict[int, Gpu] = {}  # by context
        self.pool_lock = threading.Lock()
        self.idle_blocks: list[PinnedBlock] = []
        self.pinned_bytes = 0

    def attempt(self, name: str, *arguments: object) -> int:
        """Return a function's CUresult. One that an older driver lacks is not supported."""
        function = getattr(self._library, name, None)
        return int(function(*arguments)) if function else CUDA_ERROR_NOT_SUPPORTED

    def call(self, name: str, *arguments: object) -> None:
        if result := self.attempt(name, *arguments):
            text = c_char_p()
            self.attempt("cuGetErrorName", result, byref(text))
            kind = OutOfMemoryError if result == CUDA_ERROR_OUT_OF_MEMORY else Error
            raise kind(f"{name} failed with {text.value.decode() if text.value else result}")

    def gpu(self, ordinal: int, context: int | None = None) -> Gpu:
        """Return the one Gpu of a context. The default is the device's primary context."""
        context = context or self._primary_context(ordinal)
        return self._gpus.get(context) or self._gpus.setdefault(context, Gpu(ordinal, context))

    def describe(self, function: str, ordinal: int) -> str:
        """Return a device's name or address, or "" if the driver does not tell."""
        text = ctypes.create_string_buffer(256)
        self.attempt(function, text, len(text), self._device(ordinal))
        return text.value.decode(errors="replace")

    def _device(self, ordinal: int) -> c_int:
        device = c_int()
        self.call("cuDeviceGet", byref(device), ordinal)
        return device

    def _primary_context(self, ordinal: int) -> int:
        if ordinal not in self._primary_contexts:
            context = c_void_p()
            self.call("cuDevicePrimaryCtxRetain", byref(context), self._device(ordinal))
            self._primary_contexts[ordinal] = context.value or 0
        return self._primary_contexts[ordinal]


_loaded: list[_Driver] = []  # if threads race to load the driver, the first one's counts


def _driver() -> _Driver:
    if not _loaded:
        _loaded.append(_Driver())
    if _loaded[0].pid != os.getpid():
        raise Error("CUDA does not work after fork; use host memory or the 'spawn' start method")
    return _loaded[0]


def gpus() -> list[Gpu]:
    """Return the visible GPUs. This creates a context on each, so it is only for diagnosis."""
    try:
        driver = _driver()
    except _NoDriverError:
        return []
    if driver.attempt("cuInit", 0) == CUDA_ERROR_NO_DEVICE:
        return []
    count = c_int()
    driver.call("cuInit", 0)  # raises any other error
    driver.call("cuDeviceGetCount", byref(count))
    return [driver.gpu(ordinal) for ordinal in range(count.value)]


class Gpu:
    """A GPU in one context, which must not be destroyed while the process uses the GPU."""

    def __init__(self, ordinal: int, context: int) -> None:
        self.ordinal = ordinal
        self.name = _driver().describe("cuDeviceGetName", ordinal)
        self.bus_id = _driver().describe("cuDeviceGetPCIBusId", ordinal).lower()  # as in sysfs
        self.registered_by: set[str] = set()  # the adapters that have ever accepted its memory
        self._context = context
        self._idle_streams: list[c_void_p] = []

    def __str__(self) -> str:
        return f"GPU {self.ordinal} ({self.bus_id})"

    @contextlib.contextmanager
    def current(self) -> Iterator[_Driver]:
        """Make the context current on this thread during the block."""
        driver = _driver()
        driver.call("cuCtxPushCurrent_v2", self._context)
        try:
            yield driver
        finally:
            driver.attempt("cuCtxPopCurrent_v2", byref(c_void_p()))

    def allocate(self, size: int) -> int:
        """Return new device memory. It is never freed, because freeing waits for the whole GPU."""
        address = c_ulonglong()
        with self.current() as driver:
            driver.call("cuMemAlloc_v2", byref(address), size)
        return address.value

    def synchronize(self, stream: int | None) -> None:
        """Wait for the work on one stream, or on all."""
        with self.current() as driver:
            if stream is None:
                driver.call("cuCtxSynchronize")
            else:
                driver.call("cuStreamSynchronize", stream)

    def copy(self, copies: Iterable[tuple[int, int, int]]) -> None:
        """Copy each (destination, source, size), without waiting for the user's kernels."""
        with self.current() as driver, self._stream(driver) as stream:
            try:
                for copy in copies:
                    driver.call("cuMemcpyAsync", *copy, stream)
            finally:  # even after an error, no copy may outlive the call
                driver.call("cuStreamSynchronize", stream)

    @contextlib.contextmanager
    def _stream(self, driver: _Driver) -> Iterator[c_void_p]:
        try:
            stream = self._idle_streams.pop()
        except IndexError:
            stream = c_void_p()
            driver.call("cuStreamCreate", byref(stream), CU_STREAM_NON_BLOCKING)
        try:
            yield stream
        finally:
            if len(self._idle_streams) < _MAX_IDLE_STREAMS:
                self._idle_streams.append(stream)
            else:
                driver.attempt("cuStreamDestroy_v2", stream)


class Allocation:
    """The CUDA memory behind one tensor or array.

    `stream` returns the stream that may have work queued on it, or None if that is unknown.
    """

    def __init__(self, address: int, owner: object, stream: Callable[[], int | None]) -> None:
        self._address = address
        self._owner = owner
        self.stream = stream
        context, managed, ordinal, buffer_id = c_void_p(), c_uint(), c_int(-1), c_ulonglong()
        self._query(
            {
                CU_POINTER_ATTRIBUTE_CONTEXT: ctypes.addressof(context),
                CU_POINTER_ATTRIBUTE_IS_MANAGED: ctypes.addressof(managed),
                CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL: ctypes.addressof(ordinal),
                CU_POINTER_ATTRIBUTE_BUFFER_ID: ctypes.addressof(buffer_id),
            }
        )
        if ordinal.value < 0:
            raise ValueError(f"CUDA has no memory at {address:#x}; pass an array that is allocated")
        self.managed = bool(managed)
        self.buffer_id = buffer_id.value  # equal for arrays in one allocation of the driver
        # Memory pools and PyTorch's expandable segments belong to no context.
        self.device = _driver().gpu(ordinal.value, context.value)

    def _query(self, outputs: dict[int, int]) -> None:
        """Store each attribute's value at the given address."""
        count = len(outputs)
        names, values = (c_int * count)(*outputs), (c_void_p * count)(*outputs.values())
        _driver().call("cuPointerGetAttributes", count, names, values, self._address)

    def forbids_rdma(self) -> bool:
        """Report whether the driver says that no adapter can use this memory."""
        capable = c_uint()
        try:
            self._query(
                {CU_POINTER_ATTRIBUTE_IS_GPU_DIRECT_RDMA_CAPABLE: ctypes.addressof(capable)}
            )
        except Error:  # an older driver cannot tell
            return False
        return not capable.value

    def prepare_for_rdma(self) -> None:
        """Make CUDA's synchronous copies to this memory complete before they return.

        Memory from cuMemMap refuses the attribute, and relies on synchronize() alone.
        """
        with self.device.current() as driver:
            enable = byref(c_uint(1))
            driver.attempt(
                "cuPointerSetAttribute", enable, CU_POINTER_ATTRIBUTE_SYNC_MEMOPS, self._address
            )

    @contextlib.contextmanager
    def export(self, address: int, size: int) -> Iterator[tuple[int, int]]:
        """Lend a dma-buf descriptor for the host pages around a range, and the range's offset."""
        offset = address % mmap.PAGESIZE
        length = offset + size + -(offset + size) % mmap.PAGESIZE
        descriptor = c_int(-1)
        with self.device.current() as driver:
            driver.call(
                "cuMemGetHandleForAddressRange",
                byref(descriptor),
                address - offset,
                length,
                CU_MEM_RANGE_HANDLE_TYPE_DMA_BUF_FD,
                0,
            )
        try:
            yield descriptor.value, offset
        finally:
            os.close(descriptor.value)

    def flush_rdma_writes(self) -> None:
        """Make an adapter's writes visible to kernels that are running already.

        Not every platform can. Work that is submitted later sees the writes in any case.
        """
        with self.device.current() as driver:
            driver.attempt(
                "cuFlushGPUDirectRDMAWrites",
                CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TARGET_CURRENT_CTX,
                CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TO_OWNER,
            )

    def borrow_pinned(self, size: int) -> PinnedBlock | None:
        """Take at least `size` bytes from the process's pool, or None if it is exhausted."""
        if lane() > 1:  # a finalizer may have interrupted the holder of the pool's lock
            return None
        size = max(_MIN_BLOCK_BYTES, 1 << (size - 1).bit_length())
        with self.device.current() as driver, driver.pool_lock:
            if block := min((b for b in driver.idle_blocks if b.size >= size), default=None):
                driver.idle_blocks.remove(block)
                return block
            if size > min(_MAX_BLOCK_BYTES, MAX_PINNED_BYTES - driver.pinned_bytes):
                return None
            address = c_void_p()
            failed = driver.attempt(
                "cuMemHostAlloc", byref(address), size, CU_MEMHOSTALLOC_PORTABLE
            )
            if failed or not address.value:
                return None
            driver.pinned_bytes += size
            return PinnedBlock(size, address.value)


def return_pinned(block: PinnedBlock) -> None:
    """Give a block back to the pool."""
    driver = _driver()
    with driver.pool_lock:
        driver.idle_blocks.append(block)
