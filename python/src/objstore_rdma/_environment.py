"""Reads the OBJSTORE_ variables. An empty variable counts as unset."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterable
from typing import Literal, ParamSpec, get_args

from _objstore_stats import YES, read_variable

P = ParamSpec("P")
Mode = Literal["off", "auto", "require"]
GpuMode = Literal["auto", "direct", "staged"]
GPU_MODES: tuple[GpuMode, ...] = get_args(GpuMode)

_NO = ("", "0", "off", "false", "no", "n", "none", "disable", "disabled")


def rdma_mode() -> Mode:
    """Return OBJSTORE_RDMA. A typo raises ValueError, because it might have meant `require`."""
    text = read_variable("OBJSTORE_RDMA")
    if text.lower() in _NO:
        return "off"
    if text.lower() in ("auto", *YES):
        return "auto"
    if text.lower() in ("require", "required"):
        return "require"
    raise ValueError(
        f"OBJSTORE_RDMA is {text!r}; set it to auto (RDMA if possible), require (RDMA or an error) "
        "or off"
    )


def gpu_mode() -> GpuMode:
    """Return OBJSTORE_GPU."""
    text = read_variable("OBJSTORE_GPU")
    for mode in GPU_MODES:
        if mode == (text.lower() or "auto"):
            return mode
    raise ValueError(
        f"OBJSTORE_GPU is {text!r}; set it to direct (adapters access GPU memory), staged (data "
        "passes through host memory) or auto (direct, except across NUMA nodes)"
    )


def endpoints() -> tuple[str, ...]:
    """Return the URLs in OBJSTORE_ENDPOINTS."""
    return split_list(read_variable("OBJSTORE_ENDPOINTS"))


def devices() -> tuple[str, ...]:
    """Return the ports in OBJSTORE_DEVICES."""
    return split_list(read_variable("OBJSTORE_DEVICES"))


def traffic_class() -> int | None:
    """Return OBJSTORE_TRAFFIC_CLASS."""
    return _number("OBJSTORE_TRAFFIC_CLASS", 255)


def service_level() -> int | None:
    """Return OBJSTORE_SERVICE_LEVEL."""
    return _number("OBJSTORE_SERVICE_LEVEL", 15)


def _number(name: str, highest: int) -> int | None:
    text = read_variable(name).lower()
    if text in ("", "auto"):
        return None
    if re.fullmatch("[0-9]{1,8}|0x[0-9a-f]{1,8}", text):
        number = int(text, 16 if "x" in text else 10)
        if number <= highest:
            return number
    raise ValueError(
        f"{name} is {read_variable(name)!r}; set it to a number from 0 to {highest}, or to auto"
    )


def prints_stats() -> bool:
    """Return OBJSTORE_STATS."""
    text = read_variable("OBJSTORE_STATS")
    if text.lower() not in (*YES, *_NO):
        raise ValueError(f"OBJSTORE_STATS is {text!r}; set it to 1 or 0")
    return text.lower() in YES


def forbids_rdma() -> bool:
    """Report whether OBJSTORE_RDMA is set to off. If it is merely unset, a Client uses RDMA."""
    return bool(read_variable("OBJSTORE_RDMA")) and rdma_mode() == "off"


def supplies_defaults(init: Callable[P, None]) -> Callable[P, None]:
    """Fill in the options that a caller of Client omits. Even `require_rdma=False` thus wins."""

    @functools.wraps(init)
    def with_defaults(*args: P.args, **options: P.kwargs) -> None:
        options.setdefault("devices", devices())
        options.setdefault("traffic_class", traffic_class())
        options.setdefault("service_level", service_level())
        if forbids_rdma() and not options.get("require_rdma"):
            options.setdefault("transport", "http")
        if rdma_mode() == "require" and str(options.get("transport")).strip().lower() != "http":
            options.setdefault("require_rdma", True)
        init(*args, **options)

    return with_defaults


def split_list(value: str | Iterable[str]) -> tuple[str, ...]:
    """Return the distinct items of a list, or of a string with commas or spaces."""
    text = value if isinstance(value, str) else ",".join(value)
    return tuple(dict.fromkeys(text.replace(",", " ").split()))
