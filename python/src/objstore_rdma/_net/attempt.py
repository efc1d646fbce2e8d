"""Sends a request once, by HTTP, DC or RC, and classifies the answer."""

from __future__ import annotations

import itertools
import os
import time
from contextlib import closing
from dataclasses import dataclass, replace
from http import HTTPStatus

from .._buffers.memory import Memory
from .._rdma.ordering import Ordering
from .._rdma.registry import Lease
from .._verbs import Connection, Marking, Rail
from .._verbs.marking import path_header
from ..errors import ProtocolError, RDMAUnavailableError
from .features import Features
from .http import Channel, ConnectError, Refusal, Request, Response, Signer
from .nodes import Node
from .probe import ask, identify
from .write_id import NoWriteIDError

PROBE = Request("POST", "/-/rdma/probe")

_NONCE_BYTES = 16
_MAX_MTU_BYTES = 4096
_HIDDEN_PROBES_SECONDS = 60
_REPLY = "x-amz-rdma-reply"
_CLOSING_READ = "x-amz-rdma-closing-read"
_PLACEMENT = "x-objstore-direct-placement"
_WRITES = "x-amz-rdma-writes"
_MIN_PLACED_BYTES = 1 << 20
_RECONNECTS = 2  # the first new connection may test a failed port of the node, and end too
_MAX_OTHER_PORTS = 3  # each silent one takes a second; the next probe goes on with the rest
_UNSUPPORTED = ("the store does not support RDMA", "unsupported")
# The reasons with which a node declines an unknown header. Another store may name none.
_DECLINED_HEADERS = ("foreign_headers", "declined")


class RefusedError(Exception):
    """The node answered with an error that another transport would get too."""

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(str(refusal))
        self.refusal = refusal


class NoProbesError(Exception):
    """A probe was not carried out, and says nothing about the port."""


class DeclinedError(RDMAUnavailableError):
    """The node will not use RDMA on this route. It no longer touches the memory."""


class DeniedError(DeclinedError):
    """The node does not accept that the memory is ours."""


class TLSRequiredError(DeclinedError):
    """A policy forbids this request's body in plaintext. The route and the connection are sound."""


class NoClosingReadError(DeclinedError):
    """The node cannot safely write to memory with relaxed ordering. Repeat with strict memory."""

    def __init__(self) -> None:
        super().__init__("the node does not support relaxed ordering", "unsupported")


@dataclass
class Attempt:
    """One request on one channel. Its methods return only successful responses."""

    node: Node
    channel: Channel
    signer: Signer
    request: Request
    timeout: int
    store_knows_tokens: bool

    def check_node(self, *, must_be_objstore: bool) -> None:
        """Check that this connection may carry the request, and add its write ID."""
        write_id = self.request.write_id
        if write_id is None and not must_be_objstore:
            return
        probed = self.channel.features is None
        features = identify(self.channel)
        is_retry = write_id is not None and write_id.outcome_unknown
        if is_retry and not features.is_objstore and self.channel.is_reusable():
            # The first attempt got through, so a proxy may forward only signed requests.
            features = ask(self.channel, self.signer, Request("HEAD", self.request.path))
        hung_up = probed and not self.channel.is_reusable()  # as a proxy without keep-alive does
        if write_id is None:
            if not features.is_objstore:
                raise DeclinedError(*_UNSUPPORTED)
            if hung_up:
                raise DeclinedError("the endpoint lacks HTTP keep-alive; enable it", "unsupported")
        elif not hung_up and (headers := write_id.headers(features)):
            self.request = replace(self.request, headers={**self.request.headers, **headers})
        elif write_id.outcome_unknown:
            raise ConnectError("the node does not support write IDs")
        else:
            raise NoWriteIDError

    def over_http(self) -> Response:
        memory = self.request.memory
        if memory is None or self.request.method != "PUT":
            response = self.channel.send(self.signer, self.request, {})
        elif memory.on_gpu:
            with memory.staging() as host:
                host.copy_from(memory)
                response = self.channel.send(self.signer, self.request, {}, host.view)
        else:
            response = self.channel.send(self.signer, self.request, {}, memory.view)
        if not response.ok:
            raise RefusedError(response.read_refusal())
        return response

    def wants_placement(self, memory: Memory) -> bool:
        """Report whether a DC request should let storage nodes write to the memory directly.

        For that it promises to revoke its key unless the response says that all writes have ended.
        Another store never says so, and would cost a revocation for every read.
        """
        longest = min(memory.size, self.request.longest_entry or memory.size)
        reads = self.request.method != "PUT"
        return reads and longest >= _MIN_PLACED_BYTES and self.node.reports_writes

    def over_dc(
        self, rail: Rail, lease: Lease, memory: Memory, ordering: Ordering, *, promise: bool
    ) -> Response:
        required = lease.region.relaxed and self.request.method != "PUT"
        extra = {_CLOSING_READ: "required"} if required else {}
        if promise:
            extra[_PLACEMENT] = f"revocable; mbps={rail.mbps}" if rail.mbps else "revocable"
        try:
            response = self._send_token(rail.dc_token(lease.region, memory), lease, memory, extra)
        except DeclinedError as error:
            if not required or error.reason not in _DECLINED_HEADERS:
                raise
            ordering.observe(closing_read=False)
            raise NoClosingReadError from error
        confirmed = response.headers.get(_CLOSING_READ) == "supported"
        ordering.observe(closing_read=confirmed)
        if required and not confirmed:
            raise NoClosingReadError
        return response

    def over_rc(self, rail: Rail, lease: Lease, memory: Memory) -> Response:
        rc, same_key = self.channel.rc, self.channel.rc_access_key == self.signer.keys.access_key
        if rc is None or not same_key or not rail.is_current(rc):
            lease.answered = True  # no token is out
            rc = self._connect(rail)
        for _ in range(_RECONNECTS):
            try:
                return self._over_connection(rc, lease, memory)
            except DeclinedError as error:
                if error.reason != "connection":  # a node may end a connection between transfers
                    raise
            lease.answered = True
            rc = self._connect(rail)
        return self._over_connection(rc, lease, memory)

    def probe_dc(self, rail: Rail) -> int | None:
        """Have the node reach the rail's DC target, and adopt its class. Return its MTU or None."""
        if rail.address:
            response = self._send_probe(rail.dc_token(None))
        else:  # on the node's InfiniBand fabric, another host may have this LID
            nonce = os.urandom(_NONCE_BYTES)
            memory = Memory.of(bytearray(nonce), writable=False)
            with closing(rail.register(memory, writable=False)) as region:
                response = self._send_probe(f"{rail.dc_token(region)} {nonce.hex()}")
        rail.adopt(Marking.from_headers(response.headers))
        return path_header(response.headers, "mtu", _MAX_MTU_BYTES)

    def probe_rc(self, rail: Rail) -> None:
        """Do as `probe_dc` over a new connection, which then serves transfers.

        The silent port may be the node's, so make one for each. The node gives them out in turn.
        """
        for tried in itertools.count():
            rc = self._connect(rail)
            try:
                self._send_probe(rc.token(None))
                break
            except DeclinedError as error:
                if error.reason != "no_answer" or tried >= min(rc.other_ports, _MAX_OTHER_PORTS):
                    raise
        rail.adopt(rc.node_marking)

    def _send_probe(self, body: str) -> Response:
        response = self.channel.send(self.signer, replace(PROBE, body=body.encode()), {})
        refusal, features = response.read_refusal(), self.channel.features
        from_node = _REPLY in response.headers or (features is not None and features.has_probes)
        # A probe names no object, so a policy may forbid it and still allow some transfers.
        forbidden = refusal.code == "AccessDenied" and not refusal.reason
        if forbidden or not (from_node or refusal.is_transient):
            if forbidden or not knows_tokens(response):  # or else it was rolled back
                self.node.hides_probes_until = time.monotonic() + _HIDDEN_PROBES_SECONDS
            raise NoProbesError
        if not response.ok:
            raise _classify(response, refusal)
        return response

    def _connect(self, rail: Rail) -> Connection:
        self.channel.close_rc()
        rc = self.channel.rc = rail.create_connection()
        self.channel.rc_access_key = None
        response = self.channel.send(
            self.signer, Request("POST", "/-/rdma/connect", body=rc.offer), rc.offer_headers
        )
        if not response.ok:
            if response.status < HTTPStatus.BAD_GATEWAY:
                self._check_support(response)
            raise _classify(response, response.read_refusal())
        rc.accept(response.read_document(), response.headers)
        self.channel.rc_access_key = self.signer.keys.access_key
        return rc

    def _over_connection(self, rc: Connection, lease: Lease, memory: Memory) -> Response:
        reads = self.request.method != "PUT"
        if reads:
            rc.expect()
        response = self._send_token(rc.token(lease.region, memory), lease, memory, {})
        left = self.channel.timed.deadline.remaining()
        if reads and response.rdma_bytes and (arrived := rc.arrived(left)) != response.rdma_bytes:
            raise ProtocolError(
                f"the node reports {response.rdma_bytes} bytes, but {arrived} arrived"
            )
        return response

    def _send_token(
        self, token: str, lease: Lease, memory: Memory, extra: dict[str, str]
    ) -> Response:
        headers = {"x-amz-rdma-token": token, "x-amz-rdma-timeout": str(self.timeout), **extra}
        lease.answered = False
        response = self.channel.send(self.signer, self.request, headers)
        reply, writes = response.headers.get(_REPLY), response.headers.get(_WRITES)
        lease.writes_open |= _PLACEMENT in extra if writes is None else writes != "ended"
        if self.request.method != "PUT" and (reply or writes):  # a proxy's own error has neither
            self.node.reports_writes = writes is not None
        if not response.ok:
            refusal = response.read_refusal()
            lease.answered = bool(refusal.code)  # otherwise a proxy may have given up first
            if refusal.status in (HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_IMPLEMENTED):
                self._check_support(response)  # it may be a checksum error for the empty body
            raise _classify(response, refusal)
        lease.answered = True
        if reply is None:
            raise DeclinedError(*_UNSUPPORTED)
        if reply != str(response.status):  # OBJ_S3_RDMA_DECLINE=ok
            reason = response.headers.get("x-amz-rdma-reason", "declined")
            raise DeclinedError(f"the node declined RDMA ({reason!r})", reason)
        moved = response.rdma_bytes = response.number("x-amz-rdma-bytes-transferred")
        if moved > memory.size or (self.request.method == "PUT" and moved != memory.size):
            raise ProtocolError(f"the node moved {moved} bytes of a buffer of {memory.size}")
        return response

    def _check_support(self, refusal: Response) -> None:
        if not self.store_knows_tokens and not knows_tokens(refusal):
            raise DeclinedError(*_UNSUPPORTED)


def knows_tokens(response: Response) -> bool:
    """Report whether the response proves that the store serves or declines every token."""
    features = Features.of(response.status, response.headers)
    return _REPLY in response.headers or (features is not None and features.is_objstore)


def rc_may_work(dc_error: RDMAUnavailableError, *, may_reach: bool) -> bool:
    """Report whether to try RC after DC has failed.

    `may_reach` is false if the port probably reaches no node by any transport. A transfer without
    an answer is left to the next probe, because a silent port is likelier than another key.
    """
    if not isinstance(dc_error, DeclinedError):
        return dc_error.reason == "mtu"
    if dc_error.reason in ("no_answer", "port_down", "unreachable", "lid"):
        return may_reach  # the node may also have further ports without DC
    return dc_error.reason in ("no_device", "self_test", "mtu")


def _classify(response: Response, refusal: Refusal) -> Exception:
    reply, reason = response.headers.get(_REPLY), refusal.reason
    if refusal.status == HTTPStatus.FORBIDDEN and reason:
        return DeniedError(str(refusal), reason)
    if reason == "late" or (reply == "500" and reason != "internal"):
        return RDMAUnavailableError(str(refusal), reason or "failed")
    if reply == "501" and reason == "tls_required":
        return TLSRequiredError(str(refusal), reason)
    if reply == "501" and (refusal.code != "SlowDown" or reason == "limit"):
        return DeclinedError(str(refusal), reason or "declined")
    return RefusedError(refusal)
