"""A port's rate. Unlike ibv_query_port, sysfs knows the newest speeds.

An adapter that offloads a Linux bond shows one RDMA port, which reports the rate of one member.
The rules for recognizing such a bond are those of the server's package internal/verbs/bond.
"""

from __future__ import annotations

import re
from pathlib import Path

from .library import read_attribute

_HASHING_MODES = ("balance-xor", "802.3ad")
_NETDEV = "gid_attrs/ndevs/0"  # for a member of a bond, this names the bond


def port_mbps(device: Path, port: int) -> int:
    """Return Mbit/s, or 0 if that is unknown. `device` is a folder in class/infiniband."""
    folder = device / "ports" / str(port)
    return int(max(1000 * _number(folder / "rate"), _bond_mbps(device, folder)))


def _bond_mbps(device: Path, port: Path) -> float:
    interfaces, name = device.parent.parent / "net", read_attribute(port / _NETDEV)
    bond = interfaces / name
    if read_attribute(bond / "bonding/mode").partition(" ")[0] not in _HASHING_MODES:
        return 0
    if sum(read_attribute(path) == name for path in device.parent.glob(f"*/ports/*/{_NETDEV}")) > 1:
        return 0  # not offloaded: each member has its own RDMA port
    card, members = _card(device), read_attribute(bond / "bonding/slaves").split()
    one_card = card and all(_card(interfaces / member) == card for member in members)
    # The functions of a multi-socket card are on different buses, but its driver names the bond.
    return _number(bond / "speed") if one_card or "_bond" in device.name else 0


def _card(folder: Path) -> str:
    """Return the PCI address of a device or interface without its function number, or ""."""
    return (folder / "device").resolve().name.rpartition(".")[0]


def _number(path: Path) -> float:
    """Return the first word of a file such as "2.5 Gb/sec (1X SDR)", or 0 if it is no rate."""
    word = read_attribute(path).partition(" ")[0]
    return float(word) if re.fullmatch(r"[0-9]{1,8}(\.[0-9]+)?", word) else 0
