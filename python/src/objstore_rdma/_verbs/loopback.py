"""READs and WRITEs between two queue pairs of one port, which never leave the adapter."""

from __future__ import annotations

import time
from collections.abc import Callable
from ctypes import addressof, byref, c_void_p

from ..errors import RDMAUnavailableError
from . import abi, library
from .device import Device, Handles
from .marking import Marking
from .port import Source, connect_rc, create_rc
from .region import Region

_ACK_TIMEOUT = 14  # 67 ms
_RETRIES = 2
_HUNG_SECONDS = 10  # a working adapter reports a timeout long before
_POLL_SECONDS = 0.0005
# Connecting takes far longer than a transfer. If a deadline could end a healthy transfer, callers
# with short deadlines would connect again and again, and never get a result.
_UNINTERRUPTED_SECONDS = 0.005


class AccessError(RDMAUnavailableError):
    """The request arrived, but the adapter could not access the remote region's memory."""


class Loopback:
    """A connection for one request at a time. After an error it can only be closed."""

    def __init__(self, device: Device, source: Source, marking: Marking) -> None:
        self._device = device
        self._handles = Handles()
        device.acquire(self)
        try:
            create = self._handles.create
            self._cq = create("ibv_create_cq", "ibv_destroy_cq", device.context, 2, None, None, 0)
            self._qp = create_rc(self._handles, device, source, self._cq)
            responder = create_rc(self._handles, device, source, self._cq)
            _connect(self._qp, responder, source, marking)
            _connect(responder, self._qp, source, marking)
        except BaseException:
            self.close()
            raise

    def read(self, local: Region, remote: Region, pause: Callable[[float], None]) -> None:
        """Fill the local region from the remote one."""
        self._run(abi.IBV_WR_RDMA_READ, local, remote, pause)

    def write(self, local: Region, remote: Region, pause: Callable[[float], None]) -> None:
        """Write the local region to the remote one. Only a later READ proves that it is there."""
        self._run(abi.IBV_WR_RDMA_WRITE, local, remote, pause)

    def _run(
        self, opcode: int, local: Region, remote: Region, pause: Callable[[float], None]
    ) -> None:
        name = "a loopback " + ("READ" if opcode == abi.IBV_WR_RDMA_READ else "WRITE")
        operations = abi.Context.from_address(self._device.context).ops
        segment, completion = local.as_local(), abi.Completion()
        request = abi.SendWR(0, None, addressof(segment), 1, opcode, 0, 0, *remote.as_remote())
        post_send, poll_cq = abi.PostSend(operations.post_send), abi.PollCQ(operations.poll_cq)
        if result := post_send(self._qp, byref(request), byref(c_void_p())):
            error = library.failure("ibv_post_send", abs(result))
            raise library.explain(error, f"post {name}", "adapter")
        began = time.monotonic()
        while (count := poll_cq(self._cq, 1, byref(completion))) != 1:
            waited = time.monotonic() - began
            if count < 0 or waited > _HUNG_SECONDS:
                raise RDMAUnavailableError(f"{name} did not complete", "adapter")
            wait = time.sleep if waited < _UNINTERRUPTED_SECONDS else pause
            wait(_POLL_SECONDS)
        if completion.status in (abi.IBV_WC_REM_ACCESS_ERR, abi.IBV_WC_REM_OP_ERR):
            raise AccessError(f"{name} was refused with status {completion.status}", "adapter")
        if completion.status != abi.IBV_WC_SUCCESS:
            raise RDMAUnavailableError(f"{name} failed with status {completion.status}", "adapter")

    def close(self) -> None:
        self._handles.close()
        self._device.release(self)


def _connect(qp: int, peer: int, source: Source, marking: Marking) -> None:
    path = source.address_vector(marking)
    path.dlid = source.lid
    path.grh.dgid = abi.GID.from_buffer_copy(source.gid.packed)
    attributes = abi.QPAttr(
        ah_attr=path,
        path_mtu=source.mtu,
        dest_qp_num=abi.QP.from_address(peer).qp_num,
        max_dest_rd_atomic=1,
    )
    connect_rc(
        qp, attributes, abi.QPAttr(timeout=_ACK_TIMEOUT, retry_cnt=_RETRIES, max_rd_atomic=1)
    )
