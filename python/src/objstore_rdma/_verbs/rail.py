"""An open port and its dynamically connected (DC) target."""

from __future__ import annotations

import contextlib
import errno
import threading
from collections.abc import Callable, Iterator
from ctypes import byref
from dataclasses import dataclass
from ipaddress import IPv6Address

from .._buffers.memory import Memory
from ..errors import RDMAUnavailableError
from . import abi, fork, library, lossless
from .connection import NO_MEMORY, Connection
from .device import Handles
from .loopback import Loopback
from .marking import Marking, Markings
from .port import Port, Source, gid_text, to_init, to_ready_to_receive
from .rate import port_mbps
from .region import Region


@dataclass(frozen=True)
class Options:
    """The arguments of open_rails that apply to each rail."""

    transport: str
    dc_key: int
    marking: Marking
    pkey: int | None


class Rail:
    """One address of one port. It owns the port's device context."""

    def __init__(
        self,
        port: Port,
        source: Source,
        options: Options,
        choose_gid: Callable[[list[IPv6Address]], IPv6Address],
    ) -> None:
        """`choose_gid` picks another address while the port lacks that of `source`."""
        self.name = f"{port.device.name}:{port.number}"
        self.mbps = port_mbps(port.device.sysfs, port.number)
        self.sysfs = port.device.sysfs
        self.has_dc = False
        self._port = port
        self._device = port.device
        self._options = options
        self._first_gid = source.gid
        self._choose_gid = choose_gid
        host = lossless.resolve(port.netdev(source.gid_index), options.marking)
        self.markings = Markings(options.marking, Marking(), host)
        self._delay_forks = fork.endangers_regions()
        self._lock = threading.RLock()  # guards the source and the target
        self._set_source(source)
        self._target = Handles()
        self._token_suffix = ""
        if options.transport != "rc":
            try:
                self._create_target()
                self.has_dc = True
            except OSError as error:
                self._target.close()
                if options.transport == "dc" or library.exceeded_memlock(error) is not None:
                    fix = "DC needs ConnectX-5 or later; other adapters need transport='rc'"
                    raise OSError(error.errno, f"{error.strerror} ({fix})") from None

    @property
    def gbps(self) -> int:
        return self.mbps // 1000

    @property
    def mtu_bytes(self) -> int:
        return 128 << self._source.mtu

    def _set_source(self, source: Source) -> None:
        self._source = source
        self.address = gid_text(source.gid) if self._port.is_roce else None

    def _read_source(self) -> Source:
        port, pkey = self._port, self._options.pkey
        try:
            return port.source(self._first_gid, self._source.gid_index, pkey)
        except OSError as error:
            if not port.is_roce or error.errno != errno.EADDRNOTAVAIL:
                raise
        gids = port.gids()
        gid = self._choose_gid(list(gids))
        return port.source(gid, gids[gid], pkey)

    def _create_target(self) -> None:
        create, device, source = self._target.create, self._device, self._source
        if not library.function("mlx5dv_is_supported")(device.pointer):
            raise OSError(errno.EOPNOTSUPP, "not an mlx5 adapter")
        # A target must have both queues, although READs and WRITEs use neither.
        cq = create("ibv_create_cq", "ibv_destroy_cq", device.context, 1, None, None, 0)
        receives = abi.SRQInitAttr(attr=abi.SRQAttr(max_wr=1, max_sge=1))
        generic = abi.QPInitAttrEx(
            send_cq=cq,
            recv_cq=cq,
            srq=create("ibv_create_srq", "ibv_destroy_srq", device.pd, byref(receives)),
            qp_type=abi.IBV_QPT_DRIVER,
            comp_mask=abi.IBV_QP_INIT_ATTR_PD,
            pd=device.pd,
        )
        direct = abi.DirectQPInitAttr(
            comp_mask=abi.MLX5DV_QP_INIT_ATTR_MASK_DC,
            dc_init_attr=abi.DCInitAttr(abi.MLX5DV_DCTYPE_DCT, self._options.dc_key),
        )
        qp = create(
            "mlx5dv_create_qp", "ibv_destroy_qp", device.context, byref(generic), byref(direct)
        )
        to_init(qp, source)
        path = source.address_vector(self.markings.chosen)
        to_ready_to_receive(qp, abi.QPAttr(ah_attr=path, path_mtu=source.mtu))
        number = abi.QP.from_address(qp).qp_num  # assigned by the last transition
        self._token_suffix = (
            f"{source.lid:04x}:{number:06x}:{source.needs_grh:d}:{source.gid.packed.hex()}"
        )

    @contextlib.contextmanager
    def _refreshed(self) -> Iterator[Source]:
        """Lock the rail, and follow any change of the port's GID, its index, LID, P_Keys or MTU."""
        if self._device.inherited:
            raise OSError(errno.EBADF, "the adapter was opened before fork; open it again")
        with self._lock:
            self._device.acquire(self)
            try:
                previous = self._source
                self._set_source(self._read_source())
                if self.has_dc and (self._source != previous or not self._token_suffix):
                    self._token_suffix = ""
                    self._target.close()
                    self._create_target()
                yield self._source
            finally:
                self._device.release(self)

    def is_active(self) -> bool:
        """Ask the adapter whether the rail can carry data, and adopt the port's new settings."""
        try:
            with self._refreshed():
                self.mbps = port_mbps(self._device.sysfs, self._port.number)
                return True
        except OSError:
            return False

    def is_current(self, connection: Connection) -> bool:
        """Report whether the port is still as it was when the connection was made."""
        return connection.source == self._source

    def adopt(self, node: Marking) -> None:
        """Use a node's class for DC. Only the first counts, because nodes may disagree.

        A target's class is fixed, so this makes a second target. The first stays for transfers
        that are running. It gives no access by itself: revocation rests on memory keys.
        """
        try:
            with self._refreshed():
                previous = self.markings
                if previous.node != Marking():
                    return
                self.markings = previous._replace(node=node)
                zero = Marking(0, 0)
                differs = self.markings.chosen.otherwise(zero) != previous.chosen.otherwise(zero)
                if self.has_dc and differs:
                    self._token_suffix = ""  # after a failure, the next refresh tries again
                    self._create_target()
        except OSError as error:
            action = f"set the traffic class of {self.name}"
            raise library.explain(error, action, "adapter", library.QUEUE_BYTES) from None

    def register(
        self,
        memory: Memory,
        *,
        writable: bool,
        relaxed: bool = False,
        lasting: bool = False,
        dmabuf: bool | None = None,
    ) -> Region:
        """Let servers read, and perhaps write, memory for one request or, if `lasting`, many.

        The reasons `gpu` and `memory` mean that the rail works, but cannot reach this buffer.
        For GPU memory, `dmabuf` insists on dma-buf or on peermem. By default both are tried.
        """
        if lasting and self._delay_forks and not memory.on_gpu:
            raise RDMAUnavailableError(
                "a fork would corrupt memory that stays registered; that is safe only with "
                "Linux 5.12 and rdma-core 35 or later",
                "fork",
            )
        return Region(
            self._device,
            memory,
            writable=writable,
            relaxed=relaxed,
            delay_forks=self._delay_forks,
            dmabuf=dmabuf,
        )

    def dc_token(self, region: Region | None, memory: Memory | None = None) -> str:
        """Name a region of this rail, or memory within it, in the format of NVIDIA's cuObject."""
        suffix = self._token_suffix
        if not suffix and not self._device.inherited:
            with self._lock:  # another thread may be replacing the target
                suffix = self._token_suffix
        if not suffix or self._device.inherited:
            raise RDMAUnavailableError(f"{self.name} has no DC target in this process", "adapter")
        return f"{region.token_fields(memory) if region else NO_MEMORY}:{suffix}"

    def create_connection(self) -> Connection:
        """Create this end of an RC connection."""
        try:
            with self._refreshed() as source:
                return Connection(self._device, source, self.markings)
        except OSError as error:
            reason = "port_down" if error.errno == errno.ENETDOWN else "adapter"
            action = f"create a connection on {self.name}"
            raise library.explain(error, action, reason, library.QUEUE_BYTES) from None

    def create_loopback(self) -> Loopback:
        """Connect the port to itself."""
        try:
            with self._refreshed() as source:
                return Loopback(self._device, source, self.markings.chosen)
        except OSError as error:
            action = f"connect {self.name} to itself"
            raise library.explain(error, action, "adapter", library.QUEUE_BYTES) from None

    def close(self) -> None:
        """Destroy the DC target. Regions and connections must still be closed by their owners."""
        if self._device.inherited:
            return
        with self._lock:
            self._token_suffix = ""
            self._target.close()
            self._device.close()
