"""The client's end of a reliable connection (RC), as in docs/rdma-protocol.md#rc-connections."""

from __future__ import annotations

import contextlib
import errno
import re
import secrets
import socket
import threading
import time
from collections.abc import Iterator, Mapping
from ctypes import byref, c_void_p
from typing import NamedTuple

from .._buffers.memory import Memory
from ..errors import RDMAUnavailableError
from . import abi, library
from .device import Device, Handles
from .marking import Marking, Markings, path_header
from .port import Source, connect_rc, create_rc
from .region import Region

NO_MEMORY = f"{0:016x}:{0:08x}:{0:08x}"  # the address, size and key in a probe's token
ARRIVAL_SECONDS = 2.0
_POLL_SECONDS = 0.0002
_MAX_READS = 255  # the offer and the queue pair have 8 bits for it
_MTU_CODES = {128 << code: code for code in range(1, 6)}
_ANSWER = re.compile(
    rb"objrc1:(X{8}):(X{32}):(X{32}):(X{4}):(X{6}):(X{6}):(X{4}):(X{2})".replace(
        b"X", b"[0-9a-fA-F]"
    )
)


class Answer(NamedTuple):
    """The server's end of a connection."""

    node: int
    connection: int
    gid: int
    lid: int
    qp_number: int
    psn: int
    mtu_bytes: int
    reads: int

    @classmethod
    def parse(cls, body: bytes) -> Answer:
        """Read the response to a connect request."""
        if match := _ANSWER.fullmatch(body):
            answer = cls(*(int(field, 16) for field in match.groups()))
            nonzero = (answer.node, answer.connection, answer.gid, answer.reads)
            if all(nonzero) and answer.qp_number > 1 and answer.mtu_bytes in _MTU_CODES:
                return answer
        raise RDMAUnavailableError(
            f"the answer to a connect request is malformed: {body[:120]!r}", "connection"
        )


class Connection:
    """A queue pair for one transfer at a time. Send `offer` to a node, then `accept` its answer."""

    def __init__(self, device: Device, source: Source, markings: Markings) -> None:
        self._device = device
        self.source = source
        self._markings = markings
        self.node_marking = Marking()
        self.other_ports = 0  # of the node, which a new connection may get
        self._psn = secrets.randbits(24)
        self._reads = max(1, min(device.attributes.max_qp_rd_atom, _MAX_READS))
        self._lock = threading.RLock()
        self._handles = Handles()
        self._token_prefix = ""
        self._receive_posted = False
        device.acquire(self)
        try:
            create = self._handles.create
            self._cq = create("ibv_create_cq", "ibv_destroy_cq", device.context, 2, None, None, 0)
            self._qp = create_rc(self._handles, device, source, self._cq)
        except BaseException:
            self.close()
            raise
        operations = abi.Context.from_address(device.context).ops
        self._poll_cq = abi.PollCQ(operations.poll_cq)
        self._post_recv = abi.PostRecv(operations.post_recv)
        number = abi.QP.from_address(self._qp).qp_num
        self.offer = (
            f"objrc1:{source.gid.packed.hex()}:{source.lid:04x}:{number:06x}:{self._psn:06x}"
            f":{128 << source.mtu:04x}:{self._reads:02x}"
        ).encode()
        self.offer_headers = {"x-amz-rdma-grh": "1"} if source.lid and source.needs_grh else {}

    @contextlib.contextmanager
    def _using(self, action: str) -> Iterator[None]:
        try:
            if self._device.inherited:
                raise OSError(errno.EBADF, "the connection was made before fork")
            with self._lock:
                if not self._qp:
                    raise OSError(errno.EBADF, "the connection is closed")
                yield
        except OSError as error:
            raise library.explain(error, f"{action} on {self._device.name}", "connection") from None

    def accept(self, answer: bytes, headers: Mapping[str, str]) -> None:
        """Connect to the server's end. Header names are in lower case."""
        peer = Answer.parse(answer)
        self.other_ports = path_header(headers, "other-ports", 255) or 0
        if any(stated := Marking.from_headers(headers)):  # zeros may mean that it does not know
            self.node_marking = stated.otherwise(Marking(0, 0))
        marking = self._markings._replace(node=self.node_marking).chosen
        path = self.source.address_vector(marking, grh=bool(path_header(headers, "grh", 1)))
        path.dlid = peer.lid
        path.grh.dgid = abi.GID.from_buffer_copy(peer.gid.to_bytes(16, "big"))
        attributes = abi.QPAttr(
            ah_attr=path,
            path_mtu=_MTU_CODES[peer.mtu_bytes],
            dest_qp_num=peer.qp_number,
            rq_psn=peer.psn,
            max_dest_rd_atomic=self._reads,
        )
        with self._using("connect"):
            if attributes.path_mtu > self.source.mtu or peer.reads > self._reads:
                raise OSError(
                    errno.EPROTO,
                    f"the server wants an MTU of {peer.mtu_bytes} and {peer.reads} READs, "
                    f"but was offered {128 << self.source.mtu} and {self._reads}",
                )
            # This end sends nothing. But left in RTR, it would queue an event that nobody reads.
            connect_rc(self._qp, attributes, abi.QPAttr(sq_psn=self._psn, timeout=14))
        self._token_prefix = f"objrc1:{peer.node:08x}:{peer.connection:032x}"

    def token(self, region: Region | None, memory: Memory | None = None) -> str:
        """Name a region of the same rail, or memory within it, for a request to this node."""
        return f"{self._token_prefix}:{region.token_fields(memory) if region else NO_MEMORY}"

    def expect(self) -> None:
        """Post the receive that a GET's last write consumes, unless one is left over."""
        with self._using("post a receive"):
            if self._receive_posted:
                return
            if result := self._post_recv(self._qp, byref(abi.RecvWR()), byref(c_void_p())):
                raise library.failure("ibv_post_recv", abs(result))
            self._receive_posted = True

    def arrived(self, seconds: float = ARRIVAL_SECONDS) -> int:
        """Wait until a GET's data is in memory, and return the server's count of its bytes.

        Call it after a response that reports more than 0 bytes. The server responds after the
        last write, so the first poll nearly always succeeds.
        """
        completion = abi.Completion()
        deadline = time.monotonic() + min(seconds, ARRIVAL_SECONDS)
        with self._using("complete a read"):
            while not (count := self._poll_cq(self._cq, 1, byref(completion))):
                if time.monotonic() > deadline:
                    raise OSError(errno.ETIMEDOUT, "the server's last write did not arrive")
                time.sleep(_POLL_SECONDS)
            self._receive_posted = False
            if count < 0 or completion.status != abi.IBV_WC_SUCCESS:
                raise OSError(errno.EIO, f"the receive failed with status {completion.status}")
            if not completion.wc_flags & abi.IBV_WC_WITH_IMM:
                raise OSError(errno.EPROTO, "the server sent no byte count")
        return socket.ntohl(completion.imm_data)

    def close(self) -> None:
        """Destroy the queue pair. The server notices at its next transfer, or after a minute."""
        if self._device.inherited:
            return
        with self._lock:
            self._qp = 0
            self._handles.close()
        self._device.release(self)
