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
from collections.abc import Callable, Iterator
from ctypes import POINTER, byref, c_char_p, c_int, c_size_t, c_uint, c_ulonglong, c_void_p
from typing import NamedTuple

from .errors import Error

CUDA_ERROR_NOT_SUPPORTED = 801
CU_POINTER_ATTRIBUTE_CONTEXT = 1
CU_POINTER_ATTRIBUTE_SYNC_MEMOPS = 6
CU_POINTER_ATTRIBUTE_IS_MANAGED = 8
CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL = 9
CU_MEM_RANGE_HANDLE_TYPE_DMA_BUF_FD = 1
CU_MEMHOSTALLOC_PORTABLE = 1
CU_STREAM_NON_BLOCKING = 1
CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TARGET_CURRENT_CTX = 0
CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TO_OWNER = 100

# Parameters by exported name. Every function returns a CUresult.
FUNCTIONS = {
    "cuGetErrorName": (c_int, POINTER(c_char_p)),
    "cuPointerGetAttributes": (c_uint, POINTER(c_int), POINTER(c_void_p), c_ulonglong),
    "cuPointerSetAttribute": (c_void_p, c_int, c_ulonglong),
    "cuDeviceGet": (POINTER(c_int), c_int),
    "cuDevicePrimaryCtxRetain": (POINTER(c_void_p), c_int),
    "cuCtxPushCurrent_v2": (c_void_p,),
    "cuCtxPopCurrent_v2": (POINTER(c_void_p),),
    "cuCtxSynchronize": (),
    "cuStreamCreate": (POINTER(c_void_p), c_uint),
    "cuStreamSynchronize": (c_void_p,),
    "cuStreamDestroy_v2": (c_void_p,),
    "cuMemcpyAsync": (c_ulonglong, c_ulonglong, c_size_t, c_void_p),
    "cuMemHostAlloc": (POINTER(c_void_p), c_size_t, c_uint),
    "cuFlushGPUDirectRDMAWrites": (c_int, c_int),
    "cuMemGetHandleForAddressRange": (c_void_p, c_ulonglong, c_size_t, c_int, c_ulonglong),
}

MAX_PINNED_BYTES = 1 << 30
_MIN_BLOCK_BYTES = 1 << 20
_MAX_BLOCK_BYTES = 128 << 20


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
            raise Error(
                f"cannot load the CUDA driver ({error}); install it, or pass host memory"
            ) from None
        for name, parameters in FUNCTIONS.items():
            if hasattr(self._library, name):
                getattr(self._library, name).argtypes = parameters
        self.pid = os.getpid()
        self._primary_contexts: dict[int, c_void_p] = {}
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
            raise Error(f"{name} failed with {text.value.decode() if text.value else result}")

    def primary_context(self, ordinal: int) -> c_void_p:
        if ordinal not in self._primary_contexts:
            device, context = c_int(), c_void_p()
            self.call("cuDeviceGet", byref(device), ordinal)
            self.call("cuDevicePrimaryCtxRetain", byref(context), device)
            self._primary_contexts[ordinal] = context
        return self._primary_contexts[ordinal]


_loaded: list[_Driver] = []  # if threads race to load the driver, the first one's counts


def _driver() -> _Driver:
    if not _loaded:
        _loaded.append(_Driver())
    if _loaded[0].pid != os.getpid():
        raise Error("CUDA does not work after fork; use host memory or the 'spawn' start method")
    return _loaded[0]


class Allocation:
    """The CUDA memory behind one tensor or array.

    `stream` returns the stream that may have work queued on it, or None if that is unknown.
    """

    def __init__(self, address: int, owner: object, stream: Callable[[], int | None]) -> None:
        self._address = address
        self._owner = owner
        self._stream = stream
        context, managed, ordinal = c_void_p(), c_uint(), c_int(-1)
        attributes = (c_int * 3)(
            CU_POINTER_ATTRIBUTE_CONTEXT,
            CU_POINTER_ATTRIBUTE_IS_MANAGED,
            CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL,
        )
        values = (c_void_p * 3)(*map(ctypes.addressof, (context, managed, ordinal)))
        _driver().call("cuPointerGetAttributes", len(attributes), attributes, values, address)
        if ordinal.value < 0:
            raise ValueError(f"CUDA has no memory at {address:#x}; pass an array that is allocated")
        self.managed = bool(managed)
        # Memory pools and PyTorch's expandable segments belong to no context.
        self._context = context if context.value else _driver().primary_context(ordinal.value)

    @contextlib.contextmanager
    def _current(self) -> Iterator[_Driver]:
        driver = _driver()
        driver.call("cuCtxPushCurrent_v2", self._context)
        try:
            yield driver
        finally:
            driver.attempt("cuCtxPopCurrent_v2", byref(c_void_p()))

    def synchronize(self) -> None:
        """Wait for the work that is queued on this memory."""
        stream = self._stream()
        with self._current() as driver:
            if stream is None:
                driver.call("cuCtxSynchronize")
            else:
                driver.call("cuStreamSynchronize", stream)

    def copy(self, destination: int, source: int, size: int) -> None:
        """Copy to or from this memory, on a stream that does not wait for the user's kernels."""
        stream = c_void_p()
        with self._current() as driver:
            driver.call("cuStreamCreate", byref(stream), CU_STREAM_NON_BLOCKING)
            try:
                driver.call("cuMemcpyAsync", destination, source, size, stream)
                driver.call("cuStreamSynchronize", stream)
            finally:
                driver.attempt("cuStreamDestroy_v2", stream)

    def prepare_for_rdma(self) -> None:
        """Make CUDA's synchronous copies to this memory complete before they return.

        Memory from cuMemMap refuses the attribute, and relies on synchronize() alone.
        """
        with self._current() as driver:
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
        with self._current() as driver:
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
        with self._current() as driver:
            driver.attempt(
                "cuFlushGPUDirectRDMAWrites",
                CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TARGET_CURRENT_CTX,
                CU_FLUSH_GPU_DIRECT_RDMA_WRITES_TO_OWNER,
            )

    def borrow_pinned(self, size: int) -> PinnedBlock | None:
        """Take at least `size` bytes from the process's pool, or None if it is exhausted."""
        size = max(_MIN_BLOCK_BYTES, 1 << (size - 1).bit_length())
        with self._current() as driver, driver.pool_lock:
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
