"""Memory registration and revocation.

Deregistering does not revoke a token for good: mlx5 hands the same memory key to the next region,
and PyTorch hands the same address to the next tensor. A late write of an abandoned request would
then fit both. So each region gets its own window of I/O addresses, and an old token is out of
bounds. A window recurs after about 2**31 registrations, hours after any request has timed out.
Each process starts at a random one, because it may get the key and DC target of a dead process.
"""

from __future__ import annotations

import errno
import os
import secrets
import threading
from collections import defaultdict

from .._buffers.cuda import Allocation, OutOfMemoryError
from .._buffers.memory import Memory
from .._threads.handover import lane
from ..errors import Error, RDMAUnavailableError, RevocationError
from . import abi, fork, library, pages
from .device import Device

_SIZE_LIMIT = 1 << 32  # a token's size has 32 bits
_WINDOW_BYTES = 1 << 32  # a multiple of every page size
_WINDOWS = (1 << 63) // _WINDOW_BYTES

# Over DC, the server ends its writes with a READ, which proves that they are in memory.
_WRITABLE = abi.IBV_ACCESS_LOCAL_WRITE | abi.IBV_ACCESS_REMOTE_WRITE | abi.IBV_ACCESS_REMOTE_READ
_UNPINNABLE = (errno.EFAULT, errno.EOPNOTSUPP)
# How an older library, kernel or driver refuses relaxed ordering.
_UNKNOWN_FLAG = (errno.ENOSYS, errno.EINVAL, errno.EOPNOTSUPP)

_ALLOCATOR_ADVICE = (
    "CUDA says that this allocation does not support GPUDirect RDMA. If the GPU does, remove "
    "expandable_segments:True and backend:cudaMallocAsync from PYTORCH_CUDA_ALLOC_CONF, or "
    "upgrade PyTorch for expandable segments"
)
_BAR_ADVICE = (
    "The GPU's BAR1 is probably full (see `nvidia-smi -q -d MEMORY`); lower `threads` or "
    "`part_size`, register a smaller buffer, or enable resizable BAR in the firmware"
)
_MODULE_ADVICE = (
    "Use NVIDIA's open kernel modules with Linux 5.12 or later, or run `modprobe nvidia-peermem`"
)


class BarFullError(RDMAUnavailableError):
    """The GPU seems to have no room left in BAR1, the window through which adapters reach it."""


class _Windows:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._next = 1 + secrets.randbelow(_WINDOWS - 1)

    def place(self, memory: Memory) -> int:
        """Return a new I/O address at the same offset in its page, as the adapter requires."""
        offset = memory.address % _WINDOW_BYTES
        count = (offset + memory.size - 1) // _WINDOW_BYTES + 1
        with self._lock:
            first = self._next if self._next + count <= _WINDOWS else 1
            self._next = first + count
        return first * _WINDOW_BYTES + offset


_windows: defaultdict[int, _Windows] = defaultdict(_Windows)  # by lane
os.register_at_fork(after_in_child=_windows.clear)

# A region that is dropped without close must not free memory that the adapter can reach.
_registered: set[Region] = set()


class Region:
    """Memory that servers can reach until `close`.

    `relaxed` says that relaxed ordering was asked for. Verbs cannot tell whether it is in effect.
    `dmabuf` says that GPU memory is registered by dma-buf, and not by peermem.
    """

    def __init__(
        self,
        device: Device,
        memory: Memory,
        *,
        writable: bool,
        relaxed: bool,
        delay_forks: bool,
        dmabuf: bool | None = None,
    ) -> None:
        if memory.size == 0:
            raise ValueError("empty memory cannot be registered")
        self.relaxed = relaxed
        self.dmabuf = False
        self._address, self._size = memory.address, memory.size
        self.host_bytes = 0 if memory.on_gpu else memory.size
        self._device = device
        self._memory = Memory.of(memory, writable=writable)
        self._writable = writable
        self._access = _WRITABLE if writable else abi.IBV_ACCESS_REMOTE_READ
        self._delays_forks = delay_forks and not memory.on_gpu
        self._lock = threading.Lock()
        self._revocation_failure = ""
        self._io_address = _windows[lane()].place(memory)
        self._mr = 0
        try:
            device.acquire(self)
            fork.gate.enter(self)
            if memory.gpu:
                self._mr = self._register_gpu(memory.gpu, dmabuf)
                memory.gpu.device.registered_by.add(device.name)
            else:
                self._mr = self._register_host()
            if not delay_forks and not memory.on_gpu:
                fork.keep_in_children(self._memory.address, memory.size)
        except OSError as error:
            reason = "memory" if error.errno in _UNPINNABLE else "adapter"
            action = f"register {memory.size} bytes with {device.name}"
            raise library.explain(error, action, reason, memory.size) from None
        finally:
            if not (self._mr and self._delays_forks):
                fork.gate.leave(self)
            if not self._mr:
                device.release(self)
        _registered.add(self)
        self._key = abi.MR.from_address(self._mr).rkey

    def as_local(self) -> abi.SGE:
        """Describe the open region as the local side of a work request."""
        return abi.SGE(self._io_address, self._size, abi.MR.from_address(self._mr).lkey)

    def as_remote(self) -> tuple[int, int]:
        """Return the address and key for the remote side of a work request."""
        return self._io_address, self._key

    def token_fields(self, part: Memory | None) -> str:
        """Format the address, size and key of a part of the region, or of all of it."""
        offset, size = (part.address - self._address, part.size) if part else (0, self._size)
        if not 0 <= offset <= self._size - size:
            raise ValueError(f"{size} bytes at {offset} are outside a region of {self._size} bytes")
        if size >= _SIZE_LIMIT:
            raise ValueError(f"one request moves less than 4 GiB, not {size} bytes")
        return f"{self._io_address + offset:016x}:{size:08x}:{self._key:08x}"

    def _create(self, strict: str, relaxed: str, *arguments: int) -> int:
        """Call the function for the region's ordering, or `strict` if the other is refused."""
        if self.relaxed:
            access = self._access | abi.IBV_ACCESS_RELAXED_ORDERING
            try:
                return library.create(relaxed, self._device.pd, *arguments, access)
            except OSError as error:
                if error.errno not in _UNKNOWN_FLAG:
                    raise
        return library.create(strict, self._device.pd, *arguments, self._access)

    def _register_address(self) -> int:
        address, size = self._memory.address, self._memory.size
        return self._create("ibv_reg_mr_iova", "ibv_reg_mr_iova2", address, size, self._io_address)

    def _register_host(self) -> int:
        if self._writable:
            pages.prefer_huge_pages(self._memory)
        try:
            return self._register_address()
        except OSError as error:
            if error.errno not in _UNPINNABLE:
                raise
            if self._writable:
                fix = "the kernel cannot pin a mapped file for writing; read into ordinary memory"
                raise OSError(error.errno, f"{error.strerror}: {fix}") from None
        # Older kernels cannot pin a file that is mapped read-only and shared. Send a copy.
        source, self._memory = self._memory, Memory.allocate(self._memory.size)
        self._memory.copy_from(source)
        self._io_address = _windows[lane()].place(self._memory)
        return self._register_address()

    def _register_gpu(self, gpu: Allocation, dmabuf: bool | None) -> int:
        if gpu.managed:
            raise RDMAUnavailableError(
                "RDMA cannot reach CUDA managed memory; allocate ordinary device memory", "gpu"
            )
        gpu.prepare_for_rdma()
        # If it has worked before, no kernel module is missing.
        failures, full = [], self._device.name in gpu.device.registered_by
        for by_dmabuf in (True, False) if dmabuf is None else (dmabuf,):
            self.dmabuf = by_dmabuf
            try:
                return self._register_dmabuf(gpu) if by_dmabuf else self._register_address()
            except (Error, OSError) as error:
                failures.append(f"{'dma-buf' if by_dmabuf else 'peermem'}: {error}")
                full |= _lacks_room(error, by_dmabuf=by_dmabuf)
        problem = (
            f"{self._device.name} cannot register {self._size} bytes of {gpu.device} "
            f"({'; '.join(failures)})"
        )
        if gpu.forbids_rdma():
            raise RDMAUnavailableError(f"{problem}. {_ALLOCATOR_ADVICE}", "gpu")
        if full:
            raise BarFullError(f"{problem}. {_BAR_ADVICE}", "gpu")
        raise RDMAUnavailableError(f"{problem}. {_MODULE_ADVICE}", "gpu")

    def _register_dmabuf(self, gpu: Allocation) -> int:
        function = "ibv_reg_dmabuf_mr"
        with gpu.export(self._address, self._size) as (fd, offset):
            return self._create(function, function, offset, self._size, self._io_address, fd)

    def close(self) -> None:
        """Revoke the region's tokens. The adapter does not touch the memory after this returns.

        RDMAUnavailableError with the reason `fork` means that the tokens are revoked, but data
        may be missing: repeat the request.
        """
        if self._device.inherited:
            return
        with self._lock:
            mr, self._mr = self._mr, 0
            if not mr:
                if self._revocation_failure:
                    raise RevocationError(self._revocation_failure)
                return
            try:
                self._deregister(mr)
                _registered.discard(self)
            finally:
                forked = self._delays_forks and not fork.gate.leave(self)
                self._device.release(self)
            gpu = self._memory.gpu
            del self._memory  # the caller may now resize or unmap the buffer
        if self._writable and gpu:
            gpu.flush_rdma_writes()
        if self._writable and forked:
            raise RDMAUnavailableError(
                "the process forked during a read, which can lose data before Linux 5.12", "fork"
            )

    def _deregister(self, mr: int) -> None:
        try:
            library.call("ibv_dereg_mr", mr)
        except OSError as error:
            if self._device.is_removed():
                return
            self._memory.quarantine()
            self._revocation_failure = (
                f"{self._device.name} cannot revoke access to {self._memory.size} bytes "
                f"({error.strerror}); do not use that buffer again"
            )
            raise RevocationError(self._revocation_failure) from None


def registered_host_bytes() -> int:
    """Return how much host memory the open regions count against the memlock limit."""
    return sum(region.host_bytes for region in _registered.copy())


def _lacks_room(error: Error | OSError, *, by_dmabuf: bool) -> bool:
    if not isinstance(error, OSError):
        return isinstance(error, OutOfMemoryError)
    # Without peermem, the kernel takes the address for host memory, and checks that limit first.
    return error.errno == errno.ENOMEM and (by_dmabuf or library.exceeded_memlock(error) is None)
