"""Which adapters reach a GPU, which of them are nearest, and when a copy is the better path.

PCIe traffic between two devices is slow or unreliable on many hosts if it crosses NUMA nodes. So by
default a GPU's memory is staged in host memory rather than accessed from another node, as in NCCL.
Some hosts are faster without the copy, and OBJSTORE_GPU lets their users choose.

An adapter may also register GPU memory that it cannot reach. With wrong IOMMU or ACS settings its
writes are refused, or they succeed and land elsewhere, so that a read leaves the old bytes in the
tensor. A node cannot notice that, because it reads back through the same mapping.

So no token names GPU memory until its adapter has moved random bytes in that direction, and a CUDA
copy has confirmed them. The test is a loopback transfer to scratch memory. It therefore does not
depend on the caller's data or on the network, stores nothing, and costs no node a bad token.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from typing import Literal, NamedTuple

from .._buffers.cuda import Gpu
from .._buffers.memory import Memory
from .._config import SHORT_BYTES
from .._environment import GpuMode
from .._threads.handover import lane
from .._threads.job import Job
from .._verbs import AccessError, Rail, Region
from ..errors import DeadlineError, Error, RDMAUnavailableError, RevocationError
from .ordering import Ordering
from .topology import OTHER_NUMA_NODE, distance

_TEST_BYTES = 64 << 10
_SCRATCH_BYTES = 2 << 20  # a whole GPU page, so that no tensor shares it
_LOCK_POLL_SECONDS = 0.01
_UNKNOWN_SECONDS = 10
_REFUSED_SECONDS = 60  # a node penalizes three bad tokens within a minute
_ADVICE = (
    "boot with the IOMMU off or with iommu=pt, and disable ACS on the PCIe switches between them "
    "(see `lspci -vvv | grep ACSCtl`); a virtual machine needs ATS instead"
)

# Scratch memory is never freed, so all clients share it. Each lane has its own, and a lock for it.
# A forked child cannot use CUDA at all.
_testing: dict[int, threading.Lock] = {}
_scratch: dict[tuple[int, Gpu], Memory] = {}


class Verdict(NamedTuple):
    """The result of a test. `unknown` means that it could not run, and is repeated later."""

    state: Literal["passed", "failed", "unknown"]
    problem: str = ""  # the cause and its fix
    expires: float = math.inf


class UnprovenError(RDMAUnavailableError):
    """This adapter may not access the GPU. No token was sent, and another adapter may do."""


class _Path(NamedTuple):
    gpu: Gpu
    rail: Rail
    writes: bool  # the adapter writes to the GPU, as in a download
    dmabuf: bool | None  # dma-buf and peermem map memory differently; None is whichever works


class GpuPaths:
    """One client's verdicts. Without `prefer_near`, all adapters count as equally near."""

    def __init__(
        self, rails: Sequence[Rail], ordering: Ordering, mode: GpuMode, *, prefer_near: bool
    ) -> None:
        self._rails = rails
        self._ordering = ordering
        self._mode = mode
        self._prefer_near = prefer_near
        self._distances: dict[Gpu, dict[Rail, int]] = {}
        self._verdicts: dict[_Path, Verdict] = {}
        self._refusal = Verdict("unknown", expires=-math.inf)

    def prefers_copy(self, size: int, *, registered: bool) -> bool:
        """Report whether a transfer of GPU memory is staged, whichever adapter carries it."""
        return self._mode == "staged" or (size < SHORT_BYTES and not registered)

    def may_access(self, gpu: Gpu, rail: Rail) -> bool:
        """Report whether the setting lets the adapter access the GPU's memory."""
        if self._mode == "auto":
            return self._distances_from(gpu)[rail] != OTHER_NUMA_NODE
        return self._mode == "direct"

    def tiers(self, gpu: Gpu, usable: Sequence[Rail]) -> list[list[Rail]]:
        """Group the rails that may access the GPU by their rank, the best first."""
        ranks = self._ranks(gpu, direct=True)
        rails = [rail for rail in usable if self.may_access(gpu, rail)]
        order = sorted({ranks[rail] for rail in rails})
        return [[rail for rail in rails if ranks[rail] == rank] for rank in order]

    def candidates(
        self, memory: Memory | None, *, writes: bool
    ) -> tuple[dict[Rail, int] | None, str]:
        """Return the rails to try with their distances, or None for any, and why one is missing."""
        if memory is None or memory.near is None:
            return None, ""
        problems = self._problems(memory.near, writes=writes) if memory.on_gpu else {}
        ranks = self._ranks(memory.near, direct=memory.on_gpu)
        usable = {rail: rank for rail, rank in ranks.items() if rail not in problems}
        return usable, next(iter(problems.values()), "")

    def require(
        self,
        rail: Rail,
        memory: Memory,
        region: Region,
        pause: Callable[[float], None],
        *,
        writes: bool,
    ) -> None:
        """Raise UnprovenError unless a token may name this memory and region."""
        if memory.gpu:
            gpu = memory.gpu.device
            verdict = self.verdict(gpu, rail, writes=writes, dmabuf=region.dmabuf, pause=pause)
            if verdict.state != "passed":
                raise UnprovenError(verdict.problem, "gpu_adapter")

    def _problems(self, gpu: Gpu, *, writes: bool) -> dict[Rail, str]:
        now = time.monotonic()
        if now < self._refusal.expires:
            return dict.fromkeys(self._rails, self._refusal.problem)
        return {
            path.rail: verdict.problem
            for path, verdict in self._verdicts.copy().items()
            if verdict.problem
            and (path.gpu, path.writes) == (gpu, writes)
            and now < verdict.expires
        }

    def rails_to_keep(self, memory: Memory, usable: Sequence[Rail]) -> Sequence[Rail]:
        """Return the rails to register a buffer with: for a GPU, the nearest that reach it."""
        if memory.gpu is None:
            return usable
        gpu = memory.gpu.device
        tiers = self.tiers(gpu, usable)
        if not tiers:
            return []
        for rails in tiers:
            if passed := [r for r in rails if self.verdict(gpu, r, writes=True).state == "passed"]:
                return passed
        problem = self.verdict(gpu, tiers[0][0], writes=True).problem
        raise RDMAUnavailableError(problem, "gpu")

    def verdict(
        self,
        gpu: Gpu,
        rail: Rail,
        *,
        writes: bool,
        dmabuf: bool | None = None,
        pause: Callable[[float], None] | None = None,
    ) -> Verdict:
        """Return whether the adapter reaches the GPU. Concurrent callers wait for one test."""
        path, pause = _Path(gpu, rail, writes, dmabuf), pause or Job().pause
        while (verdict := self._known(path)) is None:
            pause(0)
            testing = _testing.setdefault(lane(), threading.Lock())
            if testing.acquire(timeout=_LOCK_POLL_SECONDS):
                try:
                    verdict = self._verdicts[path] = self._known(path) or self._judge(path, pause)
                    break
                finally:
                    testing.release()
        return verdict

    def doubt(self, error: RDMAUnavailableError) -> None:
        """Test again, because a node could not access GPU memory on a path that had passed.

        The test may well pass again. So after an error that counts as a bad token, all GPU memory
        is staged until the node has forgotten it: a penalty would block staged transfers too.
        """
        if error.reason == "remote_access":
            self._refusal = Verdict("unknown", str(error), time.monotonic() + _REFUSED_SECONDS)
        for path, verdict in self._verdicts.copy().items():
            if verdict.state == "passed":
                self._verdicts.pop(path, None)

    def _known(self, path: _Path) -> Verdict | None:
        verdict = self._verdicts.get(path)
        return verdict if verdict and time.monotonic() < verdict.expires else None

    def _judge(self, path: _Path, pause: Callable[[float], None]) -> Verdict:
        adapter, began = path.rail.name, time.monotonic()
        access = f"{'write to' if path.writes else 'read from'} {path.gpu}"
        try:
            fault = _find_fault(path, pause, relaxed=self._ordering.relaxed)
        except DeadlineError:
            raise
        except Error as error:
            if isinstance(error, RevocationError):
                _scratch.pop((lane(), path.gpu), None)
            now = time.monotonic()
            problem = f"cannot test whether {adapter} can {access}: {error}"
            return Verdict("unknown", problem, now + _UNKNOWN_SECONDS * max(1, now - began))
        if fault:
            return Verdict("failed", f"{adapter} cannot {access}: {fault}; {_ADVICE}")
        return Verdict("passed")

    def _ranks(self, gpu: Gpu, *, direct: bool) -> dict[Rail, int]:
        distances = self._distances_from(gpu)
        if self._prefer_near:
            return distances
        return {rail: int(direct and not self.may_access(gpu, rail)) for rail in distances}

    def _distances_from(self, gpu: Gpu) -> dict[Rail, int]:
        if gpu not in self._distances or len(self._distances[gpu]) < len(self._rails):
            self._distances[gpu] = {rail: distance(gpu.bus_id, rail.sysfs) for rail in self._rails}
        return self._distances[gpu]


def _find_fault(path: _Path, pause: Callable[[float], None], *, relaxed: bool) -> str | None:
    """Return what is wrong between adapter and GPU, or raise if the test cannot tell."""
    owner = lane(), path.gpu
    if owner not in _scratch:
        _scratch[owner] = Memory.allocate_on(path.gpu, _SCRATCH_BYTES).slice(0, _TEST_BYTES)
    scratch, host, rail = _scratch[owner], Memory.allocate(_TEST_BYTES), path.rail
    first, second = os.urandom(_TEST_BYTES), os.urandom(_TEST_BYTES)
    scratch.copy_from(Memory.of(first, writable=False))
    with ExitStack() as stack:
        remote = rail.register(scratch, writable=path.writes, relaxed=relaxed, dmabuf=path.dmabuf)
        stack.callback(remote.close)
        local = stack.enter_context(closing(rail.register(host, writable=True)))
        loopback = stack.enter_context(closing(rail.create_loopback()))
        loopback.read(local, local, pause)  # if this fails, the GPU is not to blame
        try:
            # Downloads need READs too, to order their WRITEs. And a WRITE through a mapping that
            # reads wrong bytes would destroy someone else's memory.
            loopback.read(local, remote, pause)
            if bytes(host.view) != first:
                return "it reads other bytes than CUDA wrote"
            if not path.writes:
                return None
            host.view[:] = second
            loopback.write(local, remote, pause)
            loopback.read(local, remote, pause)
        except AccessError as error:
            return str(error)
    host.copy_from(scratch)
    return None if bytes(host.view) == second else "CUDA does not see the bytes that it wrote"
