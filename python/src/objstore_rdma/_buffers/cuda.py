"""GPU memory through the CUDA driver API (cuda.h), which is loaded on first use.

Transfers run on worker threads, which have no current CUDA context. So each operation pushes the
context of its allocation and pops it again, and the caller's own context is never changed.

While any thread captures a graph in the global mode, which is PyTorch's default, an allocation or a
wait on another thread fails and invalidates the capture. The exception is a thread in the relaxed
mode. So each operation also sets that mode, and then restores the thread's own. No mode allows a
wait for a stream that is being captured, or for its whole context.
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

from .._config import MAX_BLOCK_EXCESS
from .._threads.handover import lane
from ..errors import Error

CUDA_ERROR_OUT_OF_MEMORY = 2
CUDA_ERROR_NO_DEVICE = 100
CUDA_ERROR_NOT_SUPPORTED = 801
CUDA_ERROR_STREAM_CAPTURE_IMPLICIT = 906
CU_POINTER_ATTRIBUTE_CONTEXT = 1
CU_POINTER_ATTRIBUTE_SYNC_MEMOPS = 6
CU_POINTER_ATTRIBUTE_BUFFER_ID = 7
CU_POINTER_ATTRIBUTE_IS_MANAGED = 8
CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL = 9
CU_POINTER_ATTRIBUTE_IS_GPU_DIRECT_RDMA_CAPABLE = 15
CU_MEM_RANGE_HANDLE_TYPE_DMA_BUF_FD = 1
CU_MEMHOSTALLOC_PORTABLE = 1
CU_MEMHOSTREGISTER_PORTABLE = 1
CU_STREAM_NON_BLOCKING = 1
CU_STREAM_CAPTURE_MODE_RELAXED = 2
CU_STREAM_CAPTURE_STATUS_NONE = 0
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
    "cuThreadExchangeStreamCaptureMode": (POINTER(c_int),),
    "cuStreamIsCapturing": (c_void_p, POINTER(c_int)),
    "cuStreamCreate": (POINTER(c_void_p), c_uint),
    "cuStreamSynchronize": (c_void_p,),
    "cuStreamDestroy_v2": (c_void_p,),
    "cuMemcpyAsync": (c_ulonglong, c_ulonglong, c_size_t, c_void_p),
    "cuMemAlloc_v2": (POINTER(c_ulonglong), c_size_t),
    "cuMemHostAlloc": (POINTER(c_void_p), c_size_t, c_uint),
    "cuMemHostRegister_v2": (c_void_p, c_size_t, c_uint),
    "cuMemHostUnregister": (c_void_p,),
    "cuFlushGPUDirectRDMAWrites": (c_int, c_int),
    "cuMemGetHandleForAddressRange": (c_void_p, c_ulonglong, c_size_t, c_int, c_ulonglong),
}

DEFAULT_STREAM = 1  # the legacy one, which also waits for all blocking streams
MAX_PINNED_BYTES = 1 << 30
_MIN_BLOCK_BYTES = 1 << 20
_MAX_BLOCK_BYTES = 128 << 20
_MAX_IDLE_STREAMS = 16  # for each GPU
_SIGN_BIT = 1 << 31  # of a C int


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
            library = ctypes.CDLL("libcuda.so.1")
        except OSError as error:
            raise _NoDriverError(
                f"cannot load the CUDA driver ({error}); install it, or pass host memory"
            ) from None
        self._functions: dict[str, Callable[..., int]] = {
            name: getattr(library, name) for name in FUNCTIONS if hasattr(library, name)
        }
        for name in self._functions:
            getattr(library, name).argtypes = FUNCTIONS[name]
        self.inherited = False
        os.register_at_fork(after_in_child=lambda: setattr(self, "inherited", True))
        self._primary_contexts: dict[int, int] = {}
        self._gpus: dict[int, Gpu] = {}  # by context
        self.pool_lock = threading.Lock()
        self.idle_blocks: list[PinnedBlock] = []
        self.pinned_bytes = 0
        self.pinned_owners: dict[int, object] = {}  # of the memory outside the pool, by address

    def attempt(self, name: str, *arguments: object) -> int:
        """Return a function's CUresult. One that an older driver lacks is not supported."""
        function = self._functions.get(name)
        return function(*arguments) if function else CUDA_ERROR_NOT_SUPPORTED

    def call(self, name: str, *arguments: object) -> None:
        function = self._functions.get(name)
        if result := function(*arguments) if function else CUDA_ERROR_NOT_SUPPORTED:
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
    if _loaded[0].inherited:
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


class RelaxedCapture:
    """A block in which this thread may allocate and wait, whatever another thread captures."""

    __slots__ = ("_driver", "_mode")

    def __enter__(self) -> _Driver:
        self._driver, self._mode = _driver(), c_int(CU_STREAM_CAPTURE_MODE_RELAXED)
        self._driver.attempt("cuThreadExchangeStreamCaptureMode", self._mode)
        return self._driver

    def __exit__(self, *_: object) -> None:
        self._driver.attempt("cuThreadExchangeStreamCaptureMode", self._mode)


class _CurrentContext(RelaxedCapture):
    __slots__ = ("_context",)

    def __init__(self, context: int) -> None:
        self._context = context

    def __enter__(self) -> _Driver:
        _driver().call("cuCtxPushCurrent_v2", self._context)
        return super().__enter__()

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self._driver.attempt("cuCtxPopCurrent_v2", c_void_p())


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

    def current(self) -> _CurrentContext:
        """Make the context current on this thread during a block, in the relaxed capture mode."""
        return _CurrentContext(self._context)

    def allocate(self, size: int) -> int:
        """Return new device memory. It is never freed, because freeing waits for the whole GPU."""
        address = c_ulonglong()
        with self.current() as driver:
            driver.call("cuMemAlloc_v2", byref(address), size)
        return address.value

    def pin(self, address: int, size: int, owner: object) -> bool:
        """Try to pin host memory for all GPUs.

        The owner is kept until `unpin`. Otherwise new pages could be mapped at the address, while
        GPUs go on writing to the old ones.
        """
        with self.current() as driver:
            driver.pinned_owners[address] = owner
            if driver.attempt("cuMemHostRegister_v2", address, size, CU_MEMHOSTREGISTER_PORTABLE):
                del driver.pinned_owners[address]
            return address in driver.pinned_owners

    def unpin(self, address: int) -> None:
        """Undo `pin`, if that has succeeded. This may wait for the whole GPU."""
        with self.current() as driver:
            pinned = address in driver.pinned_owners
            if pinned and not driver.attempt("cuMemHostUnregister", address):
                del driver.pinned_owners[address]

    def synchronize(self, stream: int | None) -> None:
        """Wait for the work on one stream, or on all."""
        with self.current() as driver:
            if stream is None:
                driver.call("cuCtxSynchronize")
            else:
                self._refuse_capture(driver, stream)
                driver.call("cuStreamSynchronize", stream)

    def _refuse_capture(self, driver: _Driver, stream: int) -> None:
        """Raise if a wait for the stream would invalidate a capture. Asking does not."""
        status = c_int(CU_STREAM_CAPTURE_STATUS_NONE)
        result = driver.attempt("cuStreamIsCapturing", stream, status)
        if result == CUDA_ERROR_STREAM_CAPTURE_IMPLICIT or status.value:
            raise Error(
                f"a transfer cannot wait for work on {self} that is being captured into a graph; "
                "transfer after the capture, or on another stream"
            )

    def start_copies(self, copies: Iterable[tuple[int, int, int]], stream: int) -> None:
        """Queue each (destination, source, size) behind a stream's work."""
        with self.current() as driver:
            self._refuse_capture(driver, stream)
            for destination, source, size in copies:
                driver.call("cuMemcpyAsync", destination, source, size, stream)

    def copy(self, copies: Iterable[tuple[int, int, int]]) -> None:
        """Copy each (destination, source, size), without waiting for the user's kernels."""
        with self.current() as driver:
            try:
                stream = self._idle_streams.pop()
            except IndexError:
                stream = c_void_p()
                driver.call("cuStreamCreate", byref(stream), CU_STREAM_NON_BLOCKING)
            try:
                for destination, source, size in copies:
                    driver.call("cuMemcpyAsync", destination, source, size, stream)
            finally:  # even after an error, no copy may outlive the call
                try:
                    driver.call("cuStreamSynchronize", stream)
                finally:
                    if len(self._idle_streams) < _MAX_IDLE_STREAMS:
                        self._idle_streams.append(stream)
                    else:
                        driver.attempt("cuStreamDestroy_v2", stream)


class _PointerQuery:
    """The arguments of cuPointerGetAttributes. Building them takes longer than the call."""

    def __init__(self, defaults: dict[int, int]) -> None:
        count = len(defaults)
        self._values = (c_ulonglong * count)()  # shorter values fill the low, first bytes
        self._defaults: list[int | c_ulonglong] = list(defaults.values())
        start, step = ctypes.addressof(self._values), ctypes.sizeof(c_ulonglong)
        places = (c_void_p * count)(*range(start, start + count * step, step))
        self._arguments = count, (c_int * count)(*defaults), places

    def run(self, driver: _Driver, address: int) -> list[int]:
        """Return the attributes' values, without their signs."""
        self._values[:] = self._defaults
        driver.call("cuPointerGetAttributes", *self._arguments, address)
        return self._values[:]


_idle_queries: list[_PointerQuery] = []  # at most one for each concurrent caller


class Allocation:
    """The CUDA memory behind one tensor or array.

    `stream` returns the stream to wait for before a transfer, or None if that is unknown.
    """

    __slots__ = ("_address", "_owner", "buffer_id", "device", "managed", "stream")

    def __init__(self, address: int, owner: object, stream: Callable[[], int | None]) -> None:
        self._address = address
        self._owner = owner
        self.stream = stream
        driver = _driver()
        try:
            query = _idle_queries.pop()
        except IndexError:
            query = _PointerQuery(
                {
                    CU_POINTER_ATTRIBUTE_CONTEXT: 0,
                    CU_POINTER_ATTRIBUTE_IS_MANAGED: 0,
                    CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL: _SIGN_BIT,
                    CU_POINTER_ATTRIBUTE_BUFFER_ID: 0,
                }
            )
        context, managed, ordinal, buffer_id = query.run(driver, address)
        _idle_queries.append(query)
        if ordinal & _SIGN_BIT:
            raise ValueError(f"CUDA has no memory at {address:#x}; pass an array that is allocated")
        self.managed = bool(managed)
        self.buffer_id = buffer_id  # equal for arrays in one allocation of the driver
        # Memory pools and PyTorch's expandable segments belong to no context.
        self.device = driver.gpu(ordinal, context)

    def forbids_rdma(self) -> bool:
        """Report whether the driver says that no adapter can use this memory."""
        query = _PointerQuery({CU_POINTER_ATTRIBUTE_IS_GPU_DIRECT_RDMA_CAPABLE: 0})
        try:
            return not query.run(_driver(), self._address)[0]
        except Error:  # an older driver cannot tell
            return False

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
        driver = _driver()
        with driver.pool_lock:
            fitting = (b for b in driver.idle_blocks if size <= b.size <= MAX_BLOCK_EXCESS * size)
            if block := min(fitting, default=None):
                driver.idle_blocks.remove(block)
                return block
            if size > min(_MAX_BLOCK_BYTES, MAX_PINNED_BYTES - driver.pinned_bytes):
                return None
            address = c_void_p()
            with self.device.current():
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
