"""Shows which path each GPU's memory takes, tries both, and says which OBJSTORE_GPU suits the host.

The path that the current setting does not take is tried too, but its failure is only a warning.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Literal

from .. import _environment
from .._buffers.cuda import Gpu, OutOfMemoryError
from .._buffers.memory import Memory
from .._config import SHORT_BYTES, Config
from .._environment import GPU_MODES, GpuMode
from .._net.http import Request
from .._net.nodes import Node
from .._rdma.gpu_paths import GpuPaths
from .._rdma.ordering import Ordering
from .._verbs import Rail
from ..errors import Error
from .gpu_transfers import Transfers
from .paths import open_transport
from .report import Finding, Report
from .sample import Sample

Path = Literal["direct", "staged"]
Rates = Mapping[GpuMode, float]  # of one GPU's downloads with each setting; 0 if it does not work

_PATHS: tuple[Path, ...] = ("direct", "staged")
_GOOD_ENOUGH = 0.8  # of the better rate; a smaller difference may be noise


@dataclass(frozen=True)
class Store:
    """What the transfers need of the cluster."""

    config: Config
    nodes: Sequence[Node]
    sample: Sample
    upload: Request | None
    seconds: float


def check_gpus(
    report: Report, gpus: Sequence[Gpu], rails: Sequence[Rail], store: Store | None
) -> None:
    """`rails` are the ports that a client would use. Without a store, no node takes part."""
    if not gpus:
        report.add(Finding("ok", "gpu", "no CUDA device is visible"))
        return
    current, prefer_near = _environment.gpu_mode(), not _environment.devices()
    paths = {
        mode: GpuPaths(rails, Ordering(strict=False), mode, prefer_near=prefer_near)
        for mode in GPU_MODES
    }
    all_rates: list[Rates] = []
    for gpu in gpus:
        for direction in ("download", "upload"):
            finding = _judge(paths[current], gpu, rails, writes=direction == "download")
            report.add(replace(finding, gpu=str(gpu), direction=direction))
        if store:
            taken: dict[GpuMode, Path] = {
                mode: "direct" if paths[mode].tiers(gpu, rails) else "staged" for mode in GPU_MODES
            }
            best = _best_rails(paths, gpu, rails)
            if rates := _try_paths(report, store, gpu, best, taken[current]):
                all_rates.append({mode: rates[taken[mode]] for mode in GPU_MODES})
    if store and all_rates:
        report.add(_advise(all_rates, current, len(store.sample.data)))


def choose_mode(all_rates: Sequence[Rates], current: GpuMode) -> GpuMode:
    """Return the setting that costs the worst-served GPU least, since ranks wait for each other."""

    def worst_share(mode: GpuMode) -> float:
        return min(rates[mode] / max(rates.values()) for rates in all_rates)

    best = max(GPU_MODES, key=worst_share)
    preferred: tuple[GpuMode, ...] = (current, "auto", best)
    return next(m for m in preferred if worst_share(m) >= _GOOD_ENOUGH * worst_share(best))


def _advise(all_rates: Sequence[Rates], current: GpuMode, size: int) -> Finding:
    best = choose_mode(all_rates, current)
    if best != current:
        works = all(rates[current] for rates in all_rates)
        cause = "is faster than" if works else "avoids the failures of"
        message = f"{best} {cause} {current} on this host"
        return Finding("warning", "gpu_setting", message, f"export OBJSTORE_GPU={best}")
    if size < SHORT_BYTES:
        message = "the sample is too short to test long downloads, or to show which path is faster"
        fix = "pass an empty folder, such as s3://BUCKET/check/, or an object of 64 MiB or more"
        return Finding("warning", "gpu_setting", message, fix)
    message = f"keep OBJSTORE_GPU={best}; no other value is clearly faster on this host"
    return Finding("ok", "gpu_setting", message)


def _judge(paths: GpuPaths, gpu: Gpu, rails: Sequence[Rail], *, writes: bool) -> Finding:
    """Report the path that a long transfer takes."""
    problem = ""
    for tier in paths.tiers(gpu, rails):
        verdicts = {rail: paths.verdict(gpu, rail, writes=writes) for rail in tier}
        problem = problem or next((v.problem for v in verdicts.values() if v.problem), "")
        if passed := ", ".join(rail.name for rail in tier if verdicts[rail].state == "passed"):
            message = f"direct through {passed}" + ("" if writes else ", with checksum=False")
            return Finding("warning" if problem else "ok", "gpu", message, problem, path="direct")
    if problem:
        return Finding("failed", "gpu", "staged in host memory", problem, path="staged")
    cause = "every usable adapter is on another NUMA node"
    if _environment.gpu_mode() == "staged":
        cause = "OBJSTORE_GPU is staged"
    return Finding("ok", "gpu", f"staged in host memory, because {cause}", path="staged")


def _best_rails(paths: Mapping[GpuMode, GpuPaths], gpu: Gpu, rails: Sequence[Rail]) -> list[Rail]:
    """Return the nearest ports that reach the GPU, or just the nearest if none does."""
    direct = paths["direct"]
    tiers = paths["auto"].tiers(gpu, rails) + direct.tiers(gpu, rails)
    for tier in tiers:
        if passed := [r for r in tier if direct.verdict(gpu, r, writes=True).state == "passed"]:
            return passed
    return tiers[0]


def _try_paths(
    report: Report, store: Store, gpu: Gpu, rails: Sequence[Rail], taken: Path
) -> dict[Path, float] | None:
    """Return the rate of each path, or None if neither has worked."""
    size = max(len(store.sample.data), SHORT_BYTES if store.upload else 0)
    try:
        memory = Memory.allocate_on(gpu, size)
    except OutOfMemoryError as error:
        message = f"no room for {_size(size)}: {error}"
        fix = "run the check before the job, or hide this GPU with CUDA_VISIBLE_DEVICES"
        report.add(Finding("unknown", "gpu_path", message, fix, gpu=str(gpu)))
        return None
    rates = {}
    for path in _PATHS:
        findings, rates[path] = _try_path(store, memory, rails, path)
        for finding in findings:
            row = replace(finding, gpu=str(gpu), path=path)
            if row.status == "failed" and path != taken:
                fix = f"the current setting avoids this path; do not set OBJSTORE_GPU={path}"
                row = replace(row, status="warning", fix=fix)
            report.add(row)
    return rates if any(rates.values()) else None


def _try_path(
    store: Store, memory: Memory, rails: Sequence[Rail], path: Path
) -> tuple[list[Finding], float]:
    """Return the findings and the rate of downloads: 0 after a failure, 1 for a short sample."""
    config, sample_size = replace(store.config, gpu=path), len(store.sample.data)
    findings, direction = [], "download"

    def add(size: int, rate: float, more: str = "") -> None:
        speed = f" at {rate / 1e9:.2f} GB/s" if size >= SHORT_BYTES else ""
        message = f"{path}, {_size(size)} verified{speed}{more}"
        findings.append(Finding("ok", "gpu_path", message, direction=direction))

    try:
        # A client stages all GPUs for a while after one refusal, so each gets a new transport.
        with closing(open_transport(config, rails, store.nodes)) as transport:
            transfers = Transfers(
                transport, store.sample, memory.slice(0, sample_size), store.seconds
            )
            rate, more = transfers.download(), ""
            if path == "direct":
                seconds = transfers.registration_seconds(rails[0])
                more = f"; registration takes {1e3 * seconds:.1f} ms"
            add(sample_size, rate, more)
            if store.upload:
                direction = "upload"
                transfers = Transfers(transport, store.sample, memory, store.seconds)
                add(memory.size, transfers.upload(store.upload))
    except Error as error:
        findings.append(Finding("failed", "gpu_path", f"{path}: {error}", direction=direction))
        return findings, 0
    return findings, rate if sample_size >= SHORT_BYTES else 1


def _size(size: int) -> str:
    return f"{size >> 20} MiB" if size >= 1 << 20 else f"{size} bytes"
