"""Finds the traffic class that the host protects with priority flow control (PFC).

It applies if the nodes state no class, as other stores do. The rules follow
the server's (internal/fabric/class.go), and need no privilege.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from .library import read_attribute
from .marking import Marking

RTM_GETDCB = 78
NLM_F_REQUEST = 1
DCB_CMD_IEEE_GET = 21
DCB_ATTR_IFNAME = 1
DCB_ATTR_IEEE = 13
DCB_ATTR_IEEE_PFC = 2
DCB_ATTR_IEEE_APP_TABLE = 3
DCB_ATTR_IEEE_APP = 1
IEEE_8021QAZ_APP_SEL_DGRAM = 3
IEEE_8021QAZ_APP_SEL_ANY = 4
IEEE_8021QAZ_APP_SEL_DSCP = 5

_HEADER = struct.Struct("=IHH8xxBxx")  # nlmsghdr's length, type and flags; dcbmsg's command
_NET = Path("/sys/class/net")
_ROCE_UDP_PORT = 4791
_USUAL_DSCP = 26
_USUAL_PRIORITY = 3
_ECN_CAPABLE = 2


@dataclass
class _Settings:
    """The data center bridging (DCB) settings of a physical interface."""

    lossless: list[int] = field(default_factory=list)  # priorities with PFC
    roce: list[int] = field(default_factory=list)  # priorities assigned to RoCE's UDP port
    by_dscp: dict[int, int] = field(default_factory=dict)  # empty if the VLAN tag decides

    def marking(self, traffic_class: int | None, *, tagged: bool) -> Marking:
        if self.by_dscp and traffic_class is not None:
            return Marking(traffic_class, self.by_dscp.get(traffic_class >> 2, 0))
        if self.lossless in ([], [0], list(range(8))):
            return Marking()
        if not self.by_dscp:
            priority = _choose(self.lossless, [_USUAL_PRIORITY])
            return Marking(0, priority) if tagged and priority is not None else Marking()
        reachable = [p for p in self.lossless if p in self.by_dscp.values()]
        priority = _choose(reachable, [*self.roce, self.by_dscp.get(_USUAL_DSCP) or -1])
        dscp = _choose([d for d, p in self.by_dscp.items() if p == priority], [_USUAL_DSCP])
        return Marking() if dscp is None else Marking(dscp << 2 | _ECN_CAPABLE, priority)


def _choose(candidates: list[int], preferred: list[int]) -> int | None:
    """Return the only candidate or the first preferred one; None if the choice is ambiguous."""
    if len(candidates) == 1:
        return candidates[0]
    return next((value for value in preferred if value in candidates), None)


def resolve(netdev: str, given: Marking) -> Marking:
    """Fill what `given` leaves open, if all physical interfaces below `netdev` agree."""
    if not netdev or None not in given:
        return given
    try:
        found = {
            _parse(_query(name)).marking(given.traffic_class, tagged=tagged)
            for name, tagged in _physical(netdev, tagged=False)
        }
    except OSError:
        return given
    return given.otherwise(found.pop()) if len(found) == 1 else given


def _physical(netdev: str, *, tagged: bool) -> Iterator[tuple[str, bool]]:
    """Yield the interfaces below VLANs and bonds, and whether packets reach them with a tag."""
    tagged = tagged or "DEVTYPE=vlan" in read_attribute(_NET / netdev / "uevent").split()
    links = list((_NET / netdev).glob("lower_*"))
    if not links:
        yield netdev, tagged
    for link in links:
        yield from _physical(link.name.removeprefix("lower_"), tagged=tagged)


def _query(netdev: str) -> bytes:
    name = os.fsencode(netdev) + b"\0"
    body = struct.pack("=HH", 4 + len(name), DCB_ATTR_IFNAME) + name + bytes(-len(name) % 4)
    header = _HEADER.pack(_HEADER.size + len(body), RTM_GETDCB, NLM_F_REQUEST, DCB_CMD_IEEE_GET)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.settimeout(2)
        kernel.send(header + body)
        return kernel.recv(64 << 10)


def _attributes(data: bytes, kind: int, *nested: int) -> Iterator[bytes]:
    """Yield the netlink attributes at a path of types, up to the first malformed one."""
    while len(data) >= 4:
        size, found = struct.unpack_from("=HH", data)
        if not 4 <= size <= len(data):
            return
        if found & 0x3FFF == kind:  # the two highest bits are flags
            yield from _attributes(data[4:size], *nested) if nested else [data[4:size]]
        data = data[size + -size % 4 :]


def _parse(reply: bytes) -> _Settings:
    settings = _Settings()
    if len(reply) < _HEADER.size or _HEADER.unpack_from(reply)[1] != RTM_GETDCB:
        return settings  # an error message: the driver has no DCB
    body = reply[_HEADER.size :]
    for pfc in _attributes(body, DCB_ATTR_IEEE, DCB_ATTR_IEEE_PFC):
        enabled = int.from_bytes(pfc[1:2], "big")  # ieee_pfc.pfc_en
        settings.lossless = [priority for priority in range(8) if enabled >> priority & 1]
    for app in _attributes(body, DCB_ATTR_IEEE, DCB_ATTR_IEEE_APP_TABLE, DCB_ATTR_IEEE_APP):
        if len(app) < 4 or app[1] >= 8:
            continue
        selector, priority, protocol = struct.unpack_from("=BBH", app)  # dcb_app
        by_port = selector in (IEEE_8021QAZ_APP_SEL_DGRAM, IEEE_8021QAZ_APP_SEL_ANY)
        if by_port and protocol == _ROCE_UDP_PORT:
            settings.roce.append(priority)
        elif selector == IEEE_8021QAZ_APP_SEL_DSCP and protocol < 64:
            settings.by_dscp[protocol] = max(priority, settings.by_dscp.get(protocol, 0))
    return settings
