"""Carries a request through retries, failover and fallback."""

from __future__ import annotations

import ssl
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from copy import copy
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Generic, TypeVar
from xml.etree import ElementTree as ET

from botocore.credentials import Credentials, ReadOnlyCredentials

from .._buffers.memory import Memory
from .._config import MAX_TOKEN_BYTES, Config
from .._rdma.gpu_paths import GpuPaths, UnprovenError
from .._rdma.ordering import Ordering
from .._rdma.rails import Rails
from .._rdma.registry import Registry
from .._rdma.staging import StagingPool
from .._stats import Counters
from .._threads import caller
from .._threads.backoff import jittered
from .._threads.job import Job
from .._types import error_for
from .._verbs import Rail
from ..errors import (
    CredentialsError,
    DeadlineError,
    Error,
    MemlockError,
    ProtocolError,
    RDMAUnavailableError,
    RevocationError,
    S3Error,
    UnavailableError,
)
from .attempt import (
    Attempt,
    NoClosingReadError,
    RefusedError,
    TLSRequiredError,
    knows_tokens,
    rc_may_work,
)
from .clusters import ClusterCheck
from .credentials import CredentialCache, Renewer, SigningKeys
from .http import ConnectError, NoAnswerError, Request, Response, Signer
from .nodes import Node, Route, resolve
from .pool import ChannelPool
from .prober import Prober
from .routes import History, ProbeError, Router
from .web_identity import BOTOCORE_METHOD, StoreSession, WebIdentity, sts_endpoints
from .write_id import ID_HEADER, REFUSAL_CODES, NoWriteIDError, WriteID

T = TypeVar("T")

# A completion or a write with an ID gets these only if no earlier attempt has taken effect.
_FINAL_CODES = ("InvalidPart", "PreconditionFailed")
_MIN_NODES_TRIED = 4
_FIRST_PAUSE_SECONDS = 0.05
_MAX_PAUSE_SECONDS = 4
_NEGOTIATIONS = 2  # a node may lack the closing READ, and DC


class NeedsStagingError(Error):
    """No adapter can or should access this GPU memory or mapped file. Use ordinary host memory."""

    outcome_unknown = False  # an earlier attempt at the request may still arrive


class _NoDCError(Exception):
    """DC has failed, but RC may work."""


@dataclass
class _Exchange(Generic[T]):
    """One request, and its state between attempts."""

    job: Job
    request: Request
    receive: Callable[[Response], T]
    seconds: float  # how long to go on, not counting the longest attempt: one node may hang
    history: History = field(default_factory=History)
    started: float | None = None
    longest: float = 0
    count: int = 0
    pause: float = _FIRST_PAUSE_SECONDS
    outcome_unknown: bool = False
    http_reason: str = "small"  # why HTTP carries the object data, if it does


class Transport:
    """One process's credentials, adapters, connections and counters."""

    def __init__(
        self, config: Config, cache: CredentialCache, nodes: list[Node] | None = None
    ) -> None:
        """`nodes` limits the transport to some of the endpoints' addresses."""
        self._names = () if nodes else config.endpoints  # to look up again
        self.config = config
        self._ordering = Ordering(strict=config.strict_ordering)
        self.registry = Registry(self._ordering, config.timeout)
        self.counters = Counters()
        self.staging = StagingPool(self.registry, self.counters)
        self._store_knows_tokens = False
        self.store_lacks_batches_until = 0.0

        self._keys, self._region, tls = caller.ask(partial(_ask_botocore, config, cache))
        self._pool = ChannelPool(tls, config.timeout)
        nodes = nodes or resolve(config.endpoints)
        self._rails = Rails(config, [node.source for node in nodes])
        self.rails = self._rails.opened
        self._prober = Prober(config, self._pool, self._keys, self._region)
        self._router = Router(self._names, nodes, self.rails, self._prober.probe)
        self._clusters = ClusterCheck(config, tls, self._router.current_nodes)
        self.gpu_paths = GpuPaths(
            self.rails, self._ordering, config.gpu, prefer_near=not config.devices
        )

    def usable_rails(self, job: Job) -> list[Rail]:
        """Wait for ports that may carry object data. Raise RDMAUnavailableError or ProbeError."""
        self._clusters.await_survey(job)
        history = History(deadline=job.deadline, check=job.pause)
        return self._router.usable_rails(history, insist=self.config.require_rdma)

    def working_rails(self) -> list[Rail]:
        """Return the ports that have reached a node so far."""
        return self._router.working_rails()

    def rails_to_keep(self, memory: Memory) -> Sequence[Rail]:
        """Return the ports to register a buffer with now. Others do so when they first use it."""
        try:
            rails = self.usable_rails(Job())
        except (RDMAUnavailableError, ProbeError):
            return []  # a transfer reports the cause
        return self.gpu_paths.rails_to_keep(memory, rails)

    def request(self, job: Job, request: Request, receive: Callable[[Response], T]) -> T:
        """Send a request by HTTP, and return what receive makes of its successful response."""
        seconds = request.timeout or self.config.timeout
        return self._send(_Exchange(job, request, receive, seconds), rdma=False)

    def transfer(
        self,
        job: Job,
        request: Request,
        receive: Callable[[Response], T],
        answered: Counter[Node] | None = None,
        most_bytes: int = MAX_TOKEN_BYTES,
    ) -> T:
        """Do as `request`, but move the object data by RDMA if possible.

        Calls that share `answered` prefer different nodes. A batch may move only `most_bytes` of
        its memory.
        """
        if (memory := request.memory) and memory.on_gpu:
            registered = self.registry.slices(memory) is not None
            if self.gpu_paths.prefers_copy(min(memory.size, most_bytes), registered=registered):
                raise NeedsStagingError("this GPU memory takes the path through host memory")
        exchange = _Exchange(job, request, receive, self.config.timeout)
        if answered is not None:
            exchange.history.answered = answered
        rdma = (
            self.config.transport != "http"
            and request.memory is not None
            and request.memory.size > 0
        )
        return self._send(exchange, rdma=rdma)

    def new_write_id(self) -> WriteID:
        """Raise NoWriteIDError if nodes have answered, and none of them supports write IDs."""
        known = [node.features for node in self._router.nodes if node.features]
        if known and not any(features.has_write_ids for features in known):
            raise NoWriteIDError
        return WriteID(self.config.timeout)

    def _send(self, exchange: _Exchange[T], *, rdma: bool) -> T:
        job, request = exchange.job, exchange.request
        exchange.history.deadline, exchange.history.check = job.deadline, job.pause
        if self.config.transport == "http":
            exchange.http_reason = "off"
        try:
            if rdma:
                try:
                    return self._retry(exchange, rdma=True)
                except (RDMAUnavailableError, MemlockError) as error:
                    if self.config.require_rdma:
                        raise
                    self.fall_back(error, "using HTTP instead of RDMA")
                    exchange.http_reason = error.reason
            return self._retry(exchange, rdma=False)
        except NeedsStagingError as error:
            error.outcome_unknown = exchange.outcome_unknown
            raise
        except RevocationError:
            raise  # the caller must act on this, whatever became of earlier attempts
        except DeadlineError as error:
            caveat = " (the write may still take effect)" if request.commits else ""
            raise DeadlineError(f"{request}: {error}{caveat}") from error
        except Error as error:
            code = error.code if isinstance(error, S3Error) else ""
            unknown = (request.write_id or exchange).outcome_unknown
            if request.commits and unknown and code not in _FINAL_CODES:
                raise UnavailableError(f"{error} (the write may still take effect)") from error
            if request.write_id and code in REFUSAL_CODES:
                raise NoWriteIDError from error
            raise

    def _retry(self, exchange: _Exchange[T], *, rdma: bool) -> T:
        job, request = exchange.job, exchange.request
        job.deadline.check()
        if rdma:
            self._rails.require()
            if not self._pool.ever_connected:  # Or else a probe's thread would fetch the keys.
                self._keys.get(job.deadline)
        self._clusters.await_survey(job)
        again = False
        while True:
            began = time.monotonic()
            try:
                route = self._pick(request, exchange.history, rdma=rdma)
            except ProbeError as probe:
                if not isinstance(probe.error, NoAnswerError | RefusedError):
                    raise copy(probe.error) from probe.error  # other requests share it
                job.pause(self._after_failure(probe.route, exchange, began, probe.error))
                continue
            try:
                if again:
                    self.counters.add("retries", 1)
                began, again = time.monotonic(), True
                self._clusters.admit(job, route, self._pool)
                attempt = partial(self._attempt, route, exchange)
                result = _negotiate(partial(self._keys.use, attempt, job.deadline))
            except TLSRequiredError:  # every route would say so, but only of this object
                self._router.node_answered(route)
                raise
            except (NoAnswerError, RefusedError, RDMAUnavailableError) as error:
                if isinstance(error, NoAnswerError) and not job.deadline.remaining():
                    self._router.missed_deadline(route, job.deadline.at - began)
                job.pause()  # a cancellation or a deadline is not the node's fault
                pause = self._after_failure(route, exchange, began, error)
            else:
                self._router.succeeded(route)
                exchange.history.answered[route.node] += 1
                return result
            finally:
                self._router.release(route)
            job.pause(pause)

    def _pick(self, request: Request, history: History, *, rdma: bool) -> Route:
        """Borrow a route. Ask for staging if the best rail cannot or should not access the GPU."""
        memory = request.memory if rdma else None
        distances, problem = self.gpu_paths.candidates(memory, writes=request.method != "PUT")
        # Staging is RDMA too, and faster than probing the useless ports again for each request.
        insist = self.config.require_rdma and not problem

        def approve(route: Route) -> None:
            gpu = memory.gpu if memory else None
            if gpu and route.rail and not self.gpu_paths.may_access(gpu.device, route.rail):
                if problem:
                    raise RDMAUnavailableError(problem, "gpu")
                raise NeedsStagingError(f"{route.rail.name} is far from {gpu.device}")

        try:
            return self._router.pick(
                history, rdma=rdma, insist=insist, distances=distances, approve=approve
            )
        except RDMAUnavailableError:
            if not problem:
                raise
            raise self._needs_staging(RDMAUnavailableError(problem, "gpu")) from None

    def _needs_staging(self, cause: RDMAUnavailableError) -> NeedsStagingError:
        self.fall_back(cause, "copying data through a buffer in host memory")
        return NeedsStagingError(str(cause))

    def _after_failure(
        self, route: Route, exchange: _Exchange[T], began: float, error: Exception
    ) -> float:
        """Return the pause before the next attempt, or raise if there should be none."""
        request, history = exchange.request, exchange.history
        if isinstance(error, RDMAUnavailableError):
            self._after_rdma_failure(request, route, history, began, error)
            return 0
        refusal = error.refusal if isinstance(error, RefusedError) else None
        if refusal and not refusal.is_transient:
            self._router.node_answered(route)
            raise error_for(str(request), refusal.status, refusal.code, refusal.message) from None
        if not (refusal and refusal.is_overload):
            exchange.outcome_unknown |= not isinstance(error, ConnectError)
            self._router.node_failed(route, history, began)
        if request.write_id:
            request.write_id.outcome_unknown |= exchange.outcome_unknown
        elif request.method == "DELETE" and request.commits and exchange.outcome_unknown:
            # After a successful retry, this attempt could still delete the key's next object.
            raise UnavailableError(f"{request} failed at {route.node}: {error}") from error

        now, nodes = time.monotonic(), self._router.nodes
        exchange.count += 1
        exchange.started = exchange.started or began
        exchange.longest = max(exchange.longest, now - began)
        deadline = exchange.started + exchange.longest + exchange.seconds
        all_failed = all(history.unavailable[node] for node in nodes)
        if all_failed and not self._pool.ever_connected:
            raise UnavailableError(
                f"{request}: cannot connect; check the endpoints, and for TLS `ca_bundle`. "
                f"{route.node}: {error}"
            ) from error
        if now >= deadline and exchange.count >= min(len(nodes), _MIN_NODES_TRIED):
            raise UnavailableError(
                f"{request} failed {exchange.count} times, last at {route.node}: {error}"
            ) from error
        if refusal is None and not all_failed and history.unavailable[route.node] == 1:
            return 0
        pause = max(exchange.pause, refusal.retry_after if refusal else 0)
        exchange.pause = min(2 * exchange.pause, _MAX_PAUSE_SECONDS)
        return max(0, min(jittered(pause), deadline - now))

    def _after_rdma_failure(
        self,
        request: Request,
        route: Route,
        history: History,
        began: float,
        error: RDMAUnavailableError,
    ) -> None:
        memory = request.memory
        if isinstance(error, UnprovenError):
            self.fall_back(error, "avoiding an adapter for GPU memory")
            return
        failure = self._prober.diagnose(route, error)
        if memory and memory.on_gpu and error.reason in ("remote_access", "other"):
            self.gpu_paths.doubt(error)
            advice = "run `python -m objstore_rdma check`"
            error = RDMAUnavailableError(f"{error} ({advice})", "gpu")
        if error.reason in ("gpu", "memory"):
            raise self._needs_staging(error) from error
        self._router.rdma_failed(route, history, began, failure)

    def _attempt(self, route: Route, exchange: _Exchange[T], keys: ReadOnlyCredentials) -> T:
        job, request = exchange.job, exchange.request
        signer = Signer(keys, self._region)
        memory, writes = request.memory, request.method == "PUT"
        with (
            self._pool.lend(route, job.deadline, job.watching) as channel,
            job.watching(channel.socket, commits=request.commits),
        ):
            attempt = Attempt(
                route.node, channel, signer, request, self.config.timeout, self._store_knows_tokens
            )
            attempt.check_node(must_be_objstore=self.config.verify_store and route.rail is not None)
            if route.rail is None or memory is None:
                carrier, response = "http", attempt.over_http()
            else:
                carrier, response = self._over_rdma(job, attempt, route, route.rail, memory)
            self._store_knows_tokens = self._store_knows_tokens or knows_tokens(response)
            _check_write_id(request, response)
            response.repeated = exchange.outcome_unknown
            result = exchange.receive(response)
            if response.read_document():
                raise ProtocolError(f"{request}: the response has more data than expected")
        size = memory.size if memory and writes else response.rdma_bytes or response.http_bytes
        self.counters.add(carrier, size, exchange.http_reason if carrier == "http" else "")
        if memory and memory.on_gpu:
            self.counters.add("gpu_staged" if carrier == "http" else "gpu_direct", size)
        return result

    def _over_rdma(
        self, job: Job, attempt: Attempt, route: Route, rail: Rail, memory: Memory
    ) -> tuple[str, Response]:
        dc = route.uses_dc()
        reads, promise = attempt.request.method != "PUT", dc and attempt.wants_placement(memory)
        with self.registry.lease(rail, memory, writable=reads, pause=job.pause) as lease:
            lease.answered = True  # no token is out
            self.gpu_paths.require(rail, memory, lease.region, job.pause, writes=reads)
            job.pause()  # if these steps took too long, save the key and blame no node
            try:
                if dc:
                    ordering = self._ordering
                    return "dc", attempt.over_dc(rail, lease, memory, ordering, promise=promise)
                response = attempt.over_rc(rail, lease, memory)
            except BaseException as error:
                # Hang up before revoking, or the node would count a bad token against us.
                if not (isinstance(error, RefusedError | TLSRequiredError) and lease.answered):
                    attempt.channel.close()
                if not dc or self.config.transport == "dc":
                    raise
                if not isinstance(error, RDMAUnavailableError):
                    raise
                if not rc_may_work(error, may_reach=route.node.has_probes):
                    raise
                route.avoid_dc(error)
                raise _NoDCError from error
        if problem := route.dc_problem:
            self.fall_back(problem, "using RC instead of DC")
        return "rc", response

    def fall_back(self, cause: RDMAUnavailableError | MemlockError, action: str) -> None:
        """Count a fallback, and warn of the first for each reason. Raise if it is not allowed."""
        if isinstance(cause, MemlockError) and not self.config.memlock_fallback:
            raise cause
        if self.counters.add("fallbacks", 1, cause.reason) == 1:
            caller.warn_of_fallback(f"objstore is {action}: {cause}")

    def close(self) -> None:
        self._prober.close()
        self._pool.close()
        self.staging.close()
        self.registry.close()
        self._rails.close()


def _check_write_id(request: Request, success: Response) -> None:
    """A success settles earlier attempts only if the store has recorded the ID."""
    write_id = request.write_id
    if write_id and write_id.outcome_unknown and success.headers.get(ID_HEADER) != write_id.value:
        raise ProtocolError(f"{request}: the response does not repeat {ID_HEADER}; check any proxy")


def _negotiate(attempt: Callable[[], T]) -> T:
    """Repeat an attempt at once if it has shown what the node lacks. The next one does without."""
    for _ in range(_NEGOTIATIONS):
        with suppress(_NoDCError, NoClosingReadError):
            return attempt()
    return attempt()


def _ask_botocore(
    config: Config, cache: CredentialCache
) -> tuple[SigningKeys, str, ssl.SSLContext | None]:
    """Return the keys, the region and the TLS settings. botocore logs, which runs handlers."""
    session = StoreSession(config)
    keys = SigningKeys(find_credentials(config, session, cache))
    region = config.region or session.get_config_variable("region") or "us-east-1"
    return keys, region, tls_context(config, session)


def find_credentials(
    config: Config, session: StoreSession, cache: CredentialCache
) -> Credentials | Renewer:
    if isinstance(config.credentials, Credentials):
        return config.credentials
    if config.credentials is not None:
        return Renewer(partial(caller.ask, config.credentials), cache)
    found = session.get_credentials()  # it sends no token before the first use
    if found is None:
        raise CredentialsError(
            "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_ROLE_ARN and "
            "AWS_WEB_IDENTITY_TOKEN_FILE, or pass `profile` or `credentials`"
        )
    if found.method != BOTOCORE_METHOD:
        return found
    anonymous = Credentials("", "")
    sts = replace(config, endpoints=sts_endpoints(config), transport="http", credentials=anonymous)
    sts = replace(sts, cluster_url=None)

    def send(request: Request) -> ET.Element:
        # A renewal has its own connections, because it may outlive the client.
        with closing(Transport(sts, cache)) as transport:
            return transport.request(Job(), request, Response.read_xml)

    return Renewer(partial(WebIdentity.find(config, session).fetch, send), cache)


def tls_context(config: Config, session: StoreSession) -> ssl.SSLContext | None:
    if not any(endpoint and endpoint.tls for endpoint in (*config.endpoints, config.cluster_url)):
        return None
    ca_bundle = config.ca_bundle or session.get_config_variable("ca_bundle")
    try:
        return ssl.create_default_context(cafile=ca_bundle)
    except OSError as error:
        raise ValueError(f"cannot load the CA bundle {ca_bundle!r}: {error}") from error
