"""How far an adapter is from a GPU on PCIe, according to sysfs."""

from __future__ import annotations

import os
import re
from pathlib import Path

from .._verbs.library import read_attribute

_PCI_ADDRESS = re.compile(r"[0-9a-f]{4,}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_SAME_NUMA_NODE = 0
_UNKNOWN = 1
OTHER_NUMA_NODE = 2


def distance(bus_id: str, adapter: Path) -> int:
    """Rank an adapter's folder in class/infiniband for the GPU at `bus_id`. Less is nearer.

    A device's real path lists the bridges above it. Devices that share a bridge are below one PCIe
    switch, and the more they share, the nearer they are. All other traffic crosses a CPU, or two.
    Only what sysfs shows is OTHER_NUMA_NODE. In many virtual machines it shows no node.
    """
    gpu = Path(os.environ.get("SYSFS_PATH", "/sys"), "bus/pci/devices", bus_id)
    devices = (gpu, adapter / "device")
    ancestor = os.path.commonpath([os.path.realpath(device) for device in devices])
    if bridges := len(_PCI_ADDRESS.findall(ancestor)):
        return -bridges
    first, second = (read_attribute(device / "numa_node") for device in devices)
    if not (first.isdigit() and second.isdigit()):
        return _UNKNOWN
    return _SAME_NUMA_NODE if first == second else OTHER_NUMA_NODE
