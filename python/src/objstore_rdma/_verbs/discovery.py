"""Chooses the ports to open, and an address on each."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import re
import sys
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import Literal, NamedTuple

from .._threads.caller import warn_of_fallback
from ..errors import MemlockError, RDMAUnavailableError
from . import abi, fork, library
from .device import Device
from .marking import Marking
from .port import Port, gid_text
from .rail import Options, Rail


class _Selector(NamedTuple):
    """An entry of `devices`. None matches anything."""

    text: str = ""
    device: str | None = None
    port: int | None = None
    gid: IPv6Address | None = None

    @classmethod
    def parse(cls, text: str) -> _Selector:
        with contextlib.suppress(ValueError):
            return cls(text, gid=_gid_of(text))
        match = re.fullmatch(r"([^\s:/]+)(?:[:/]([1-9][0-9]{0,2}))?", text)
        if match is None:
            raise ValueError(f"device {text!r} is not like 'mlx5_0', 'mlx5_0:1' or an IP address")
        return cls(text, match[1], int(match[2]) if match[2] else None)


def _gid_of(text: str) -> IPv6Address:
    address = ip_address(text.strip("[]").partition("%")[0])
    return address if isinstance(address, IPv6Address) else IPv6Address(f"::ffff:{address}")


def _check_range(name: str, value: object, highest: int) -> None:
    if value is not None and not (isinstance(value, int) and 0 <= value <= highest):
        raise ValueError(f"{name} must be an integer from 0 to {highest}, not {value!r}")


def open_rails(
    devices: Sequence[str] = (),
    *,
    transport: Literal["auto", "dc", "rc"] = "auto",
    dc_key: int = 0xFFEEDDCC,
    traffic_class: int | None = None,
    service_level: int | None = None,
    pkey: int | None = None,
    near: Sequence[str] = (),
    besides: Collection[str] | None = None,
) -> list[Rail]:
    """Open the usable ports among `devices`, or among all. The best is first; none is an error.

    `near` lists this host's HTTP source addresses. They are preferred, because by default a server
    serves only memory at the address that a request came from. A repeated search names the ports
    that are open in `besides`, and does not warn again.
    """
    if transport not in ("auto", "dc", "rc"):
        raise ValueError(f"transport must be 'auto', 'dc' or 'rc', not {transport!r}")
    _check_range("dc_key", dc_key, (1 << 64) - 1)
    _check_range("traffic_class", traffic_class, 255)
    _check_range("service_level", service_level, 15)
    _check_range("pkey", pkey, 0xFFFF)
    names = devices if isinstance(devices, str) else ",".join(devices)
    selectors = [_Selector.parse(name) for name in names.replace(",", " ").split()]
    options = Options(transport, dc_key, Marking(traffic_class, service_level), pkey)
    search = _Search(options, [_gid_of(address) for address in near])
    with contextlib.ExitStack() as on_failure:
        on_failure.callback(search.close)
        with _device_list() as present:
            for selector in selectors or [_Selector()]:
                search.add(selector, present, besides or ())
        problems = "; ".join(search.problems)
        if not search.rails:
            raise RDMAUnavailableError(f"no RDMA port is usable: {problems}", "no_device")
        if problems and besides is None:
            warn_of_fallback(f"objstore is using only some of `devices`: {problems}")
        on_failure.pop_all()
    return sorted(search.rails.values(), key=search.rank)


def port_names() -> list[str]:
    """Return all RoCE and InfiniBand ports, usable or not."""
    with _device_list() as present:
        return [f"{name}:{number}" for name, number in _ports(present)]


@contextlib.contextmanager
def _device_list() -> Iterator[dict[str, int]]:
    """Lend the library's devices by name."""
    if sys.platform != "linux" or ctypes.sizeof(ctypes.c_void_p) != 8:
        raise RDMAUnavailableError("RDMA needs 64-bit Linux", "no_device")
    with contextlib.ExitStack() as stack:
        fork.gate.enter(stack)
        stack.callback(fork.gate.leave, stack)
        try:
            library.function("ibv_reg_mr_iova")  # the newest function that is indispensable
        except OSError as error:
            raise library.explain(error, "use RDMA", "no_device") from None
        count = ctypes.c_int()
        array = library.function("ibv_get_device_list")(ctypes.byref(count))
        if array:
            stack.callback(library.function("ibv_free_device_list"), array)
        if not array or not count.value:
            raise RDMAUnavailableError(_why_no_device(), "no_device")
        pointers = (ctypes.c_size_t * count.value).from_address(array)
        yield dict(sorted((os.fsdecode(abi.Device.from_address(p).name), p) for p in pointers))


def _why_no_device() -> str:
    folder = Path(os.environ.get("SYSFS_PATH", "/sys"), "class/infiniband")
    if names := sorted(path.name for path in folder.glob("*")):
        return (
            f"the kernel has {', '.join(names)}, but libibverbs finds no adapter; give it "
            "/dev/infiniband (Docker: --device /dev/infiniband) and install ibverbs-providers"
        )
    return "this host has no RDMA adapter (see `rdma link`)"


class _Search:
    """The rails opened so far, and why some selectors have none."""

    def __init__(self, options: Options, near: list[IPv6Address]) -> None:
        self._options = options
        self._near = near
        self.rails: dict[tuple[str, int, IPv6Address], Rail] = {}
        self.problems: list[str] = []

    def add(self, selector: _Selector, present: dict[str, int], besides: Collection[str]) -> None:
        ports = [(name, n) for name, n in _ports(present) if f"{name}:{n}" not in besides]
        chosen = [
            (name, number)
            for name, number in ports
            if selector.device in (None, name) and selector.port in (None, number)
        ]
        if not chosen:
            known = ", ".join(f"{name}:{number}" for name, number in ports) or "none"
            self.problems.append(
                f"found no {selector.text or 'port'} (RoCE and InfiniBand ports: {known})"
            )
        failures = []
        for name, number in chosen:
            try:
                self._open(present[name], number, selector.gid)
            except OSError as error:
                action = f"open {name}:{number}"
                problem = library.explain(error, action, "no_device", library.QUEUE_BYTES)
                if isinstance(problem, MemlockError):
                    raise problem from None
                denied = isinstance(error, PermissionError | FileNotFoundError)
                fix = " (give this process access to /dev/infiniband/uverbs*)" if denied else ""
                failures.append(f"{problem}{fix}")
        if len(failures) == len(chosen):
            self.problems += failures

    def _open(self, pointer: int, number: int, wanted: IPv6Address | None) -> None:
        with contextlib.ExitStack() as unless_used:
            device = Device(pointer)
            unless_used.callback(device.close)
            port = Port(device, number)
            gids = port.gids()
            choose = partial(self._choose_gid, port, wanted=wanted)
            gid = choose(list(gids))
            if (device.name, number, gid) not in self.rails:
                source = port.source(gid, gids[gid], self._options.pkey)
                self.rails[device.name, number, gid] = Rail(port, source, self._options, choose)
                unless_used.pop_all()

    def _choose_gid(
        self, port: Port, gids: list[IPv6Address], wanted: IPv6Address | None
    ) -> IPv6Address:
        if wanted:
            if wanted in gids:
                return wanted
            listed = ", ".join(map(gid_text, gids)) or "no address"
            raise OSError(errno.EADDRNOTAVAIL, f"it has {listed}, not {gid_text(wanted)}")
        if port.is_roce:
            gids = [g for g in gids if g in self._near or g.ipv4_mapped or not g.is_link_local]
        if not gids:
            raise OSError(errno.EADDRNOTAVAIL, "give the port an IP address that is not link-local")
        families = {gid.ipv4_mapped is None for gid in self._near}

        def rank(gid: IPv6Address) -> tuple[bool, ...]:
            is_ipv6 = gid.ipv4_mapped is None
            return gid not in self._near, is_ipv6 not in families, is_ipv6

        return min(gids, key=rank)

    def rank(self, rail: Rail) -> tuple[int, ...]:
        """Order rails. RoCE precedes InfiniBand, which servers serve only if configured to."""
        is_near = rail.address in {gid_text(gid) for gid in self._near}
        return not is_near, rail.address is None, not rail.has_dc, -rail.gbps

    def close(self) -> None:
        for rail in self.rails.values():
            rail.close()


def _ports(present: dict[str, int]) -> list[tuple[str, int]]:
    return [
        (name, number)
        for name, pointer in present.items()
        for number in _port_numbers(abi.Device.from_address(pointer))
    ]


def _port_numbers(device: abi.Device) -> list[int]:
    if device.transport_type != abi.IBV_TRANSPORT_IB:
        return []  # iWARP and EFA cannot connect to a GID and a queue pair number
    return sorted(int(path.name) for path in Path(os.fsdecode(device.ibdev_path)).glob("ports/*"))
