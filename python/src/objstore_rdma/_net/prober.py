"""Sends port probes, as in docs/rdma-protocol.md#port-probes. ports decides when."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from botocore.credentials import ReadOnlyCredentials

from .._config import Config
from .._deadline import NEVER, Deadline
from .._threads.backoff import jittered
from .._threads.job import Job
from .._verbs import Rail
from ..errors import RDMAUnavailableError
from .attempt import (
    PROBE,
    Attempt,
    DeclinedError,
    DeniedError,
    NoProbesError,
    RefusedError,
    rc_may_work,
)
from .credentials import SigningKeys
from .http import ConnectError, NoAnswerError, Signer
from .nodes import Route
from .pool import ChannelPool
from .ports import Failure, ProbeResult
from .probe import identify

_ANSWER_SECONDS = 10
_BUSY_SECONDS = 10  # unless RDMA is required
_FIRST_PAUSE_SECONDS = 0.05
_MAX_PAUSE_SECONDS = 1
_PATH_REASONS = ("lid", "unreachable", "no_answer", "other_host")


class Prober:
    """Is safe for concurrent use. `close` hangs up on running probes, and does not await them."""

    def __init__(self, config: Config, pool: ChannelPool, keys: SigningKeys, region: str) -> None:
        self._config = config
        self._pool = pool
        self._keys = keys
        self._region = region
        self._answered: set[Rail] = set()
        self._dc_answered = False  # on some port
        self._job = Job()
        self._job.deadline = NEVER  # probes outlive the call that opens the client

    def probe(self, route: Route, limit: Deadline, is_awaited: Callable[[], bool]) -> ProbeResult:
        """Test a route. An overloaded node is asked again only while a request waits."""
        seconds = self._config.timeout if self._config.require_rdma else _BUSY_SECONDS
        give_up_at = min(time.monotonic() + seconds, limit.at)
        pause = _FIRST_PAUSE_SECONDS
        try:
            while True:
                result = self._try(route, limit)
                busy = isinstance(result, Failure) and result.cause == "busy"
                if not (busy and is_awaited() and time.monotonic() + pause < give_up_at):
                    return result
                self._job.pause(jittered(pause))
                pause = min(2 * pause, _MAX_PAUSE_SECONDS)
        except Exception as error:  # noqa: BLE001 - a waiting request raises it
            return error

    def diagnose(self, route: Route, error: RDMAUnavailableError) -> Failure:
        """Classify a failed probe or transfer. This rereads the port, and follows its changes."""
        assert route.rail is not None
        denied, declined = isinstance(error, DeniedError), isinstance(error, DeclinedError)
        if denied:
            self._pool.bind_again(route)
        if not route.rail.is_active():
            return Failure(error, "down", declined)
        on_path = denied or not declined or error.reason in _PATH_REASONS
        return Failure(error, "path" if on_path else "node", declined)

    def _try(self, route: Route, limit: Deadline) -> ProbeResult:
        rail = route.rail
        assert rail is not None
        if not rail.is_active():
            return Failure(RDMAUnavailableError("the port is down", "port_down"), "down")
        try:
            return self._keys.use(partial(self._send, route, rail, limit), limit)
        except RDMAUnavailableError as error:
            return self.diagnose(route, error)
        except NoAnswerError as error:
            return ConnectError(str(error))  # the waiting request has not been sent
        except RefusedError as error:
            if error.refusal.is_overload:
                return Failure(RDMAUnavailableError(str(error), "busy"), "busy")
            return ConnectError(str(error)) if error.refusal.is_transient else error

    def _send(
        self, route: Route, rail: Rail, limit: Deadline, keys: ReadOnlyCredentials
    ) -> ProbeResult:
        node, config = route.node, self._config
        limit = min(limit, Deadline(time.monotonic() + _ANSWER_SECONDS, _ANSWER_SECONDS))
        if node.features is None:
            with self._pool.lend(route, limit) as channel, self._job.watching(channel.socket):
                identify(channel)
        if not node.has_probes:
            return "skipped"
        with self._pool.lend(route, limit) as channel, self._job.watching(channel.socket):
            signer = Signer(keys, self._region)
            attempt = Attempt(node, channel, signer, PROBE, config.timeout, store_knows_tokens=True)
            try:
                attempt.check_node(must_be_objstore=config.verify_store)
                self._exchange(attempt, route, rail)
            except NoProbesError:
                return "skipped"
            except BaseException:
                channel.close()  # a useless port keeps no connection
                raise
        return "answered"

    def _exchange(self, attempt: Attempt, route: Route, rail: Rail) -> None:
        """Find the transport that works on a route, and make the route use it."""
        if not rail.has_dc:
            attempt.probe_rc(rail)
            return
        try:
            self._probe_dc(attempt, route, rail)
        except DeclinedError as error:
            # Once DC has reached any port, the key is right, so one that has never answered leads
            # elsewhere. Each process of a GPU host would otherwise open sixteen connections.
            may_reach = rail in self._answered or not self._dc_answered
            if self._config.transport == "dc" or not rc_may_work(error, may_reach=may_reach):
                raise
            self._change_to_rc(attempt, route, rail, error)
        self._answered.add(rail)

    def _probe_dc(self, attempt: Attempt, route: Route, rail: Rail) -> None:
        mtu = attempt.probe_dc(rail)
        self._dc_answered = True
        if mtu not in (None, rail.mtu_bytes) and self._config.transport != "dc":
            message = f"the node's RDMA MTU is {mtu}, and this port's is {rail.mtu_bytes}"
            raise DeclinedError(message, "mtu")
        route.resume_dc()

    def _change_to_rc(
        self, attempt: Attempt, route: Route, rail: Rail, dc_error: DeclinedError
    ) -> None:
        if not route.retesting_dc:
            try:
                attempt.probe_rc(rail)
            except RDMAUnavailableError:
                if dc_error.reason in ("no_device", "self_test"):
                    raise  # only RC has tested the path
                raise dc_error from None
            if dc_error.reason == "no_answer":  # the path may have recovered between the probes
                with suppress(DeclinedError):
                    self._probe_dc(attempt, route, rail)
                    return
        route.avoid_dc(dc_error)

    def close(self) -> None:
        self._job.interrupt()
