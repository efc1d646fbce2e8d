"""A port's addresses, and the queue pair transitions that DC and RC share."""

from __future__ import annotations

import errno
import socket
from ctypes import byref, c_uint16
from dataclasses import dataclass
from ipaddress import IPv6Address

from . import abi, library
from .device import Device, Handles
from .marking import Marking

_FULL_MEMBER = 0x8000  # the other 15 bits of a P_Key name the partition
_MAX_GIDS = 256  # an address vector's GID index has 8 bits
_HOP_LIMIT = 64
_MIN_RNR_TIMER = 12  # 0.64 ms


def gid_text(gid: IPv6Address) -> str:
    """Return the IP address that a RoCE v2 GID stands for."""
    return str(gid.ipv4_mapped or gid)


@dataclass(frozen=True)
class Source:
    """The local end of a path. It changes with the host's addresses and the subnet manager."""

    port: int
    gid: IPv6Address
    gid_index: int
    lid: int  # 0 on RoCE
    pkey_index: int
    mtu: int  # enum ibv_mtu: 128 << mtu bytes
    needs_grh: bool

    def address_vector(self, marking: Marking, *, grh: bool = False) -> abi.AHAttr:
        """Return a path from here, without its destination."""
        path = abi.AHAttr(port_num=self.port, sl=marking.service_level or 0)
        if grh or self.needs_grh:
            path.is_global = 1
            path.grh.sgid_index = self.gid_index
            path.grh.hop_limit = _HOP_LIMIT
            path.grh.traffic_class = marking.traffic_class or 0
        return path


def to_init(qp: int, source: Source) -> None:
    """Bind a new queue pair to its port and partition. Each region limits the rights further."""
    attributes = abi.QPAttr(
        qp_state=abi.IBV_QPS_INIT,
        port_num=source.port,
        pkey_index=source.pkey_index,
        qp_access_flags=abi.IBV_ACCESS_REMOTE_READ | abi.IBV_ACCESS_REMOTE_WRITE,
    )
    mask = abi.IBV_QP_STATE | abi.IBV_QP_PORT | abi.IBV_QP_PKEY_INDEX | abi.IBV_QP_ACCESS_FLAGS
    library.call("ibv_modify_qp", qp, byref(attributes), mask)


def to_ready_to_receive(qp: int, attributes: abi.QPAttr, mask: int = 0) -> None:
    """Make a queue pair answer requests. `mask` names the attributes besides path and MTU."""
    attributes.qp_state = abi.IBV_QPS_RTR
    attributes.min_rnr_timer = _MIN_RNR_TIMER
    mask |= abi.IBV_QP_STATE | abi.IBV_QP_AV | abi.IBV_QP_PATH_MTU | abi.IBV_QP_MIN_RNR_TIMER
    library.call("ibv_modify_qp", qp, byref(attributes), mask)


def create_rc(handles: Handles, device: Device, source: Source, cq: int) -> int:
    """Return an RC queue pair of the port, for one request at a time."""
    limits = abi.QPCap(max_send_wr=1, max_recv_wr=1, max_send_sge=1, max_recv_sge=1)
    wanted = abi.QPInitAttr(
        send_cq=cq, recv_cq=cq, cap=limits, qp_type=abi.IBV_QPT_RC, sq_sig_all=1
    )
    qp = handles.create("ibv_create_qp", "ibv_destroy_qp", device.pd, byref(wanted))
    to_init(qp, source)
    return qp


def connect_rc(qp: int, peer: abi.QPAttr, attributes: abi.QPAttr) -> None:
    """Let an RC queue pair answer the requests of `peer`, and send its own with `attributes`."""
    mask = abi.IBV_QP_DEST_QPN | abi.IBV_QP_RQ_PSN | abi.IBV_QP_MAX_DEST_RD_ATOMIC
    to_ready_to_receive(qp, peer, mask)
    attributes.qp_state = abi.IBV_QPS_RTS
    mask = abi.IBV_QP_STATE | abi.IBV_QP_SQ_PSN | abi.IBV_QP_MAX_QP_RD_ATOMIC
    mask |= abi.IBV_QP_TIMEOUT | abi.IBV_QP_RETRY_CNT | abi.IBV_QP_RNR_RETRY
    library.call("ibv_modify_qp", qp, byref(attributes), mask)


class Port:
    """Queries of one port, which raise OSError unless it is active."""

    def __init__(self, device: Device, number: int) -> None:
        self.device = device
        self.number = number
        self._sysfs = device.sysfs / "ports" / str(number)
        self.is_roce: bool = self._query().link_layer == abi.IBV_LINK_LAYER_ETHERNET

    def netdev(self, gid_index: int) -> str:
        """Return the network interface of a RoCE GID, or ""."""
        return library.read_attribute(self._sysfs / f"gid_attrs/ndevs/{gid_index}")

    def gids(self) -> dict[IPv6Address, int]:
        """Return the RoCE v2 GIDs, or the port's own InfiniBand GID, each with its index."""
        found: dict[IPv6Address, int] = {}
        for index in range(min(self._query().gid_tbl_len, _MAX_GIDS) if self.is_roce else 1):
            if gid := self._gid(index):
                found.setdefault(gid, index)
        return found

    def source(self, gid: IPv6Address, last_index: int, pkey: int | None) -> Source:
        """Look up the present values for a GID that was last seen at `last_index`."""
        state = self._query()
        if not self.is_roce:
            gid = self._gid(0) or gid  # the subnet prefix may have changed
            pkey_index = self._find_pkey(state.pkey_tbl_len, pkey)
            needs_grh = bool(state.flags & abi.IBV_QPF_GRH_REQUIRED)
            return Source(self.number, gid, 0, state.lid, pkey_index, state.active_mtu, needs_grh)
        index = last_index if self._gid(last_index) == gid else self.gids().get(gid)
        if index is None:
            raise OSError(errno.EADDRNOTAVAIL, f"the port has lost the address {gid_text(gid)}")
        return Source(self.number, gid, index, 0, 0, state.active_mtu, needs_grh=True)

    def _query(self) -> abi.PortAttr:
        state = abi.PortAttr()  # the exported function never writes the fields of newer headers
        library.call("ibv_query_port", self.device.context, self.number, byref(state))
        if state.state != abi.IBV_PORT_ACTIVE:
            raise OSError(errno.ENETDOWN, "the port is down; check it with `rdma link`")
        return state

    def _gid(self, index: int) -> IPv6Address | None:
        raw = abi.GID()
        query = library.function("ibv_query_gid")
        if query(self.device.context, self.number, index, raw) or not any(raw):
            return None  # unused, or in another network namespace
        kind = self._sysfs / f"gid_attrs/types/{index}"
        if self.is_roce and library.read_attribute(kind) != "RoCE v2":
            return None
        return IPv6Address(bytes(raw))

    def _find_pkey(self, entries: int, wanted: int | None) -> int:
        """Return the index of the first full membership, or else of the first limited one."""
        limited, others = [], []
        for index in range(entries):
            raw = c_uint16()
            library.call("ibv_query_pkey", self.device.context, self.number, index, byref(raw))
            key = socket.ntohs(raw.value)
            if not key & ~_FULL_MEMBER:
                continue
            if wanted and (key ^ wanted) & ~_FULL_MEMBER:
                others.append(f"{key:#06x}")
            elif key & _FULL_MEMBER:
                return index
            else:
                limited.append(index)
        if limited:
            return limited[0]
        partition = f"partition {wanted:#06x}" if wanted else "any partition"
        raise OSError(
            errno.EADDRNOTAVAIL,
            f"the subnet manager has not added the port to {partition} "
            f"(its P_Keys: {', '.join(others) or 'none'})",
        )
