"""Buffers, arrays and tensors as flat bytes at a fixed address."""

from __future__ import annotations

import contextlib
import ctypes
import math
import mmap
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, TypedDict, cast

from . import cuda

if TYPE_CHECKING:
    import numpy as np
    import torch
    from numpy.typing import NDArray

_HUGE_PAGE = 2 << 20
_PARALLEL_COPY_BYTES = 512 << 10  # a shorter copy is not worth handing over the GIL
_MADV_WIPEONFORK = 18  # the mmap module lacks it
_FIRST_VERSION_WITH_STREAMS = 3  # of the CUDA array interface

# Memory that an adapter may still reach. It is never freed or reused.
_quarantined: list[Memory] = []


class Memory:
    """A contiguous range of host or GPU memory, which stays allocated while this object lives."""

    __slots__ = ("_view", "address", "block", "gpu", "near", "readonly", "size")

    def __init__(
        self, address: int, size: int, backing: memoryview | cuda.Allocation, *, readonly: bool
    ) -> None:
        self.address = address
        self.size = size
        self.readonly = readonly
        self._view: memoryview | None
        self.gpu: cuda.Allocation | None
        self.near: cuda.Gpu | None  # the GPU that has or will get the bytes
        if isinstance(backing, memoryview):
            self._view, self.gpu, self.near = backing, None, None
        else:
            self._view, self.gpu, self.near = None, backing, backing.device
        self.block: Memory | None = None  # the reused staging block that this is a part of

    @classmethod
    def of(cls, obj: object, *, writable: bool) -> Memory:
        """Return the bytes of a buffer, array or tensor, without copying them."""
        memory = obj if isinstance(obj, Memory) else _from_object(obj, writable)
        if writable and memory.readonly:
            raise ValueError(
                f"the destination ({type(obj).__name__}) is read-only; "
                "pass a writable buffer, such as bytearray(size) or numpy.empty_like(array)"
            )
        return memory

    @classmethod
    def allocate(cls, size: int) -> Memory:
        """Return zeroed host memory."""
        if size < _HUGE_PAGE or sys.platform != "linux":
            return _from_view(memoryview(bytearray(size)))
        return _from_view(memoryview(_map(size)))

    @classmethod
    def allocate_scratch(cls, size: int) -> Memory:
        """Return host memory whose contents no child inherits. A fork copies other pinned pages."""
        if sys.platform != "linux":
            return cls.allocate(size)
        pages = _map(size)
        with contextlib.suppress(OSError):  # before Linux 4.14, where nothing stays pinned
            pages.madvise(_MADV_WIPEONFORK)
        return _from_view(memoryview(pages))

    @classmethod
    def allocate_on(cls, gpu: cuda.Gpu, size: int) -> Memory:
        """Return GPU memory with undefined contents, which lasts until the process ends."""
        address = gpu.allocate(size)
        return cls(address, size, cuda.Allocation(address, None, lambda: None), readonly=False)

    @property
    def on_gpu(self) -> bool:
        """Whether the bytes are in CUDA memory. Empty memory never is."""
        return self.gpu is not None

    @property
    def view(self) -> memoryview:
        """The bytes of host memory. The view also keeps them allocated."""
        if self._view is None:
            raise TypeError("the CPU cannot address GPU memory; copy it through staging()")
        return self._view[:]  # releasing this one does not end our buffer export

    def slice(self, start: int, size: int) -> Memory:
        """Return `size` bytes from `start`, without copying them."""
        if start < 0 or size < 0 or start + size > self.size:
            raise ValueError(f"{size} bytes at {start} are outside a buffer of {self.size} bytes")
        if size == 0:
            return Memory.allocate(0)
        backing = self.gpu or cast("memoryview", self._view)[start : start + size]
        part = Memory(self.address + start, size, backing, readonly=self.readonly)
        part.near, part.block = self.near, self.block
        return part

    def holding(self, other: object) -> Memory:
        """Return the same writable host bytes. All views of the result keep `other` alive."""
        return _from_address(self.address, self.size, (self, other))

    def copy_from(self, source: Memory) -> None:
        """Copy memory of the same size. The copy is complete on return."""
        copy_all([(self, source)])

    @contextlib.contextmanager
    def staging(self, size: int | None = None) -> Iterator[Memory]:
        """Lend host memory with undefined contents, by default of the same size.

        It is pinned for the GPU while the pool lasts, and pageable beyond, so nobody waits.
        """
        size = self.size if size is None else size
        with self.pinned(size) as pinned:
            yield pinned or Memory.allocate(size)

    @contextlib.contextmanager
    def pinned(self, size: int) -> Iterator[Memory | None]:
        """Lend host memory from the pinned pool, if this is GPU memory and the pool has room."""
        block = self.gpu.borrow_pinned(size) if self.gpu else None
        if block is None:
            yield None
            return
        try:
            host = _from_address(block.address, size, block)
            host.block = _from_address(block.address, block.size, block)
            host.near = self.near
            yield host
        finally:
            if not any(0 <= m.address - block.address < block.size for m in _quarantined):
                cuda.return_pinned(block)

    def synchronize(self) -> None:
        """Wait for GPU work on this memory. Streams are per thread: call it on the user's."""
        synchronize_all([self])

    def quarantine(self) -> None:
        """Keep the memory allocated, and out of the staging pool, until the process ends."""
        _quarantined.append(self)


def synchronize_all(memories: Iterable[Memory]) -> None:
    """Do as Memory.synchronize, but wait only once for each stream."""
    queries = {(memory.gpu.device, memory.gpu.stream) for memory in memories if memory.gpu}
    for gpu, stream in {(gpu, stream()) for gpu, stream in queries}:
        gpu.synchronize(stream)


def start_copies(pairs: Iterable[tuple[Memory, Memory]]) -> None:
    """Queue a copy to each destination from its GPU tensor, on the tensor's current stream.

    Queued work thus needs no wait of its own. Synchronize the sources next, even after an error.
    """
    queues: defaultdict[tuple[cuda.Gpu, Callable[[], int | None]], list[tuple[int, int, int]]]
    queues = defaultdict(list)
    for destination, source in pairs:
        if source.gpu is None or source.size != destination.size:
            raise ValueError("each source must be GPU memory of its destination's size")
        copy = destination.address, source.address, source.size
        queues[source.gpu.device, source.gpu.stream].append(copy)
    for (gpu, stream), copies in queues.items():
        gpu.start_copies(copies, stream() or cuda.DEFAULT_STREAM)


def copy_all(pairs: Sequence[tuple[Memory, Memory]]) -> None:
    """Copy to each destination from its source, and wait only once for each GPU.

    A GPU copy that continues the previous one on both sides is merged with it. CUDA allows that
    only within one allocation.
    """
    queues: defaultdict[cuda.Gpu, list[tuple[int, int, int]]] = defaultdict(list)
    previous: tuple[Memory, Memory] | None = None
    for destination, source in pairs:
        to, start, size = destination.address, source.address, source.size
        if size != destination.size:
            raise ValueError(f"cannot copy {size} bytes to a buffer of {destination.size} bytes")
        if destination.readonly:
            raise ValueError("cannot copy to a read-only buffer")
        if gpu := destination.gpu or source.gpu:
            queue = queues[gpu.device]
            if (
                previous
                and to == previous[0].address + previous[0].size
                and start == previous[1].address + previous[1].size
                and _same_allocation(destination, previous[0])
                and _same_allocation(source, previous[1])
            ):
                before = queue.pop()[2]
                to, start, size = to - before, start - before, before + size
            queue.append((to, start, size))
            previous = destination, source
        elif size < _PARALLEL_COPY_BYTES:
            destination.view[:] = source.view
        else:
            ctypes.memmove(to, start, size)  # releases the GIL
    for device, queue in queues.items():
        device.copy(queue)


def _map(size: int) -> mmap.mmap:
    # Python's default, MAP_SHARED, would let forked workers overwrite each other's data.
    pages = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE)
    with contextlib.suppress(OSError, AttributeError):  # huge pages only make pinning faster
        pages.madvise(mmap.MADV_HUGEPAGE)
    return pages


def _same_allocation(one: Memory, other: Memory) -> bool:
    if one.gpu and other.gpu:
        same_id = one.gpu.buffer_id == other.gpu.buffer_id != 0
        return one.gpu is other.gpu or (same_id and one.gpu.device is other.gpu.device)
    return not (one.gpu or other.gpu) and one.view.obj is other.view.obj


def _use_copy(expression: str, writable: bool) -> str:
    """Advise a copy. As a destination, a temporary one would silently lose the data."""
    if writable:
        return f"read into `temp = {expression}`, then copy `temp` back to the original"
    return f"pass {expression}"


def _from_object(obj: object, writable: bool) -> Memory:
    # Whoever has a tensor or an array has imported its library already.
    if isinstance(obj, getattr(sys.modules.get("torch"), "Tensor", ())):
        return _from_tensor(cast("torch.Tensor", obj), writable)
    if isinstance(obj, getattr(sys.modules.get("numpy"), "ndarray", ())):
        return _from_array(cast("NDArray[np.generic]", obj), writable)
    try:
        view = memoryview(cast("bytes", obj))
    except (TypeError, BufferError):
        interface = getattr(obj, "__cuda_array_interface__", None)
        if interface is None:
            fix = "; encode the text first" if isinstance(obj, str) else ""
            if hasattr(obj, "block_until_ready"):
                fix = (
                    "; JAX lends no bfloat16 or float8 array, "
                    'so pass array.view("uint16") or array.view("uint8")'
                )
            raise TypeError(
                "expected a buffer (such as bytes, bytearray or mmap), an array or a tensor, "
                f"not {type(obj).__name__}{fix}"
            ) from None
    else:
        if view.nbytes and not view.c_contiguous:
            fix = _use_copy("bytearray(buffer)", writable)
            raise ValueError(f"the buffer is not contiguous; {fix}")
        return _from_view(view)
    return _from_cuda_array(obj, interface, writable)


class _PyBuffer(ctypes.Structure):
    """Py_buffer, which alone gives the address of a read-only buffer."""

    _fields_ = (("buf", ctypes.c_size_t), ("rest", ctypes.c_void_p * 10))


_get_buffer = ctypes.PYFUNCTYPE(
    ctypes.c_int, ctypes.py_object, ctypes.POINTER(_PyBuffer), ctypes.c_int
)(("PyObject_GetBuffer", ctypes.pythonapi))
_release_buffer = ctypes.PYFUNCTYPE(None, ctypes.POINTER(_PyBuffer))(
    ("PyBuffer_Release", ctypes.pythonapi)
)
# With None, this returns bytes of a given size without the cost of zeroing them.
allocate_bytes = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.c_ssize_t)(
    ("PyBytes_FromStringAndSize", ctypes.pythonapi)
)


def _from_view(view: memoryview) -> Memory:
    if view.nbytes == 0:
        return Memory(0, 0, memoryview(bytearray()), readonly=False)
    if "O" in view.format and "O" in re.sub(":[^:]*:", "", view.format):  # without field names
        raise TypeError("the buffer holds Python objects; serialize them to bytes first")
    view = view.cast("B")
    export = _PyBuffer()
    _get_buffer(view, export, 0)
    address = export.buf
    _release_buffer(export)
    return Memory(address, view.nbytes, view, readonly=view.readonly)


class _Window(ctypes.Array[ctypes.c_ubyte]):
    """Memory from some address on. One type serves all sizes, since creating types is slow."""

    __slots__ = ("owner",)
    _type_ = ctypes.c_ubyte
    _length_ = sys.maxsize >> 4
    owner: object


def _from_address(address: int, size: int, owner: object) -> Memory:
    window = _Window.from_address(address)
    window.owner = owner
    return Memory(address, size, memoryview(window).cast("B")[:size], readonly=False)


def _from_array(array: NDArray[np.generic], writable: bool) -> Memory:
    if array.dtype.hasobject:
        raise TypeError(
            f"an array of dtype {array.dtype} holds pointers; "
            "convert it to a numeric or fixed-width dtype with astype()"
        )
    if isinstance(array, getattr(sys.modules.get("numpy.ma"), "MaskedArray", ())):
        raise TypeError("a masked array would lose its mask; pass array.data and array.mask")
    if not array.flags.c_contiguous:
        fix = _use_copy("numpy.ascontiguousarray(array)", writable)
        raise ValueError(f"the array is not C-contiguous; {fix}")
    if array.nbytes == 0:
        return Memory.allocate(0)
    # The buffer protocol has no format for some dtypes, such as datetime64 and bfloat16.
    return _from_view(array.__array__().reshape(-1).view("u1").data)


def _check_tensor(tensor: torch.Tensor, writable: bool) -> None:
    """Refuse a tensor whose values are not simply the bytes at its data pointer."""
    library = sys.modules["torch"]
    kind = type(tensor)
    if tensor.is_nested:
        raise TypeError("a nested tensor has no single buffer; pass each of tensor.unbind()")
    if kind is not library.Tensor and hasattr(tensor, "to_local"):
        raise TypeError(
            f"a {kind.__name__} is spread over ranks; pass tensor.to_local(), "
            "or use objstore_rdma.checkpoint"
        )
    if kind.__torch_dispatch__ is not library.Tensor.__torch_dispatch__:
        raise TypeError(
            f"a {kind.__name__} wraps other tensors; pass the plain tensor that holds its data"
        )
    if tensor.layout != library.strided:
        fix = _use_copy("tensor.to_dense()", writable)
        raise TypeError(f"a {tensor.layout} tensor has no single buffer; {fix}")
    if tensor.is_quantized:
        fix = _use_copy("tensor.dequantize()", writable)
        raise TypeError(f"a quantized tensor would lose its scale; {fix}")
    if tensor.is_meta:
        raise ValueError(
            "a meta tensor has no memory; allocate it with "
            "torch.empty_like(tensor, device=...) or module.to_empty(device=...)"
        )
    if not (tensor.is_cpu or (tensor.is_cuda and not library.version.hip)):
        fix = _use_copy("tensor.cpu()", writable)
        raise ValueError(f"{tensor.device} is neither host memory nor an NVIDIA GPU; {fix}")
    if tensor.is_conj() or tensor.is_neg():
        fix = _use_copy("tensor.resolve_conj().resolve_neg()", writable)
        raise ValueError(f"the tensor is a conjugated or negated view; {fix}")
    if not tensor.is_contiguous():
        fix = _use_copy("tensor.contiguous()", writable)
        raise ValueError(f"the tensor is not contiguous; {fix}")


def _from_tensor(tensor: torch.Tensor, writable: bool) -> Memory:
    _check_tensor(tensor, writable)
    size = tensor.nbytes
    if size == 0:
        return Memory.allocate(0)
    storage = tensor.untyped_storage()  # unlike the tensor, it survives `tensor.data = other`
    address = tensor.data_ptr()
    if not address or tensor.storage_offset() * tensor.itemsize + size > storage.nbytes():
        raise ValueError(
            "the tensor's storage has been freed or shrunk, as FSDP does between steps; "
            "pass a tensor from the module's state_dict()"
        )
    if tensor.is_cpu:
        return _from_address(address, size, storage)
    allocation = cuda.Allocation(address, storage, _current_stream(tensor.device))
    return Memory(address, size, allocation, readonly=False)


@cache  # so that synchronize_all asks once for each device
def _current_stream(device: torch.device) -> Callable[[], int]:
    return lambda: int(sys.modules["torch"].cuda.current_stream(device).cuda_stream)


class _CudaArrayInterface(TypedDict, total=False):
    shape: Sequence[int]
    strides: Sequence[int] | None
    typestr: str
    data: tuple[int, bool]
    mask: object
    stream: int | None
    version: int


def _from_cuda_array(owner: object, interface: _CudaArrayInterface, writable: bool) -> Memory:
    shape, typestr = interface["shape"], interface["typestr"]
    element = re.fullmatch(r"[<>|=][biufcmMSV](\d+)(\[\w+\])?", typestr)
    if element is None:
        raise TypeError(f"a CUDA array of type {typestr!r} is not plain data; use a numeric dtype")
    if interface.get("mask") is not None:
        raise TypeError("a masked CUDA array would lose its mask; pass its data alone")
    step = int(element[1])
    size = int(math.prod(shape)) * step
    if size == 0:
        return Memory.allocate(0)
    if strides := interface.get("strides"):
        for count, stride in zip(reversed(shape), reversed(strides), strict=True):
            if count > 1 and stride != step:
                fix = _use_copy("cupy.ascontiguousarray(array)", writable)
                raise ValueError(f"the CUDA array is not C-contiguous; {fix}")
            step *= count
    address, readonly = interface["data"]
    allocation = cuda.Allocation(address, owner, partial(_array_stream, owner, interface))
    return Memory(address, size, allocation, readonly=readonly)


def _array_stream(array: object, interface: _CudaArrayInterface) -> int | None:
    """Avoid None where that is safe, because a wait for a whole context breaks a graph capture."""
    if (stream := interface.get("stream")) is not None:
        return stream
    if wait := getattr(array, "block_until_ready", None):  # JAX does not name its streams
        wait()
    elif interface.get("version", 0) < _FIRST_VERSION_WITH_STREAMS:
        return None
    return cuda.DEFAULT_STREAM
