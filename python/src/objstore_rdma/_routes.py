"""Chooses the node and the rail for each attempt."""

from __future__ import annotations

import math
import random
import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from ._config import Endpoint
from ._deadline import NEVER, Deadline, detach
from ._features import Features
from ._lateness import Lateness
from ._verbs import Rail
from .errors import RDMAUnavailableError, UnavailableError

_TRIES_PER_ROUTE = 2
_TRIES_PER_RAIL = 4
_NODES_TO_BLAME_RAIL = 3
_DECLINE_SECONDS = 10
_UNPROVEN_SECONDS = 60
_MAX_BACKOFF_SECONDS = 300
_RESOLVE_SECONDS = 60


@dataclass
class Backoff:
    """When to try something that has failed again.

    The delay doubles with each failure, and is at least five times what the failure took. A hung
    node is thus tried much less often than one that refuses connections.
    """

    failures: int = 0
    delay: float = 0
    until: float = 0
    failed_at: float = -math.inf

    def fail(self, began: float, minimum: float = 1) -> None:
        if began < self.failed_at:  # concurrent attempts count once
            return
        self.failures += 1
        self.failed_at = now = time.monotonic()
        self.delay = min(max(minimum, 2 * self.delay, 5 * (now - began)), _MAX_BACKOFF_SECONDS)
        self.until = now + self.delay


@dataclass(eq=False)
class Node:
    """One address of an endpoint."""

    endpoint: Endpoint
    address: str
    source: str  # the local address that the kernel picks for it
    backoff: Backoff = field(default_factory=Backoff)
    routes: dict[Rail | None, Route] = field(default_factory=dict)
    reports_writes: bool = True  # its responses say whether all writes have ended
    features: Features | None = None  # from a recent response

    def route(self, rail: Rail | None) -> Route:
        return self.routes.get(rail) or self.routes.setdefault(rail, Route(self, rail))

    def __str__(self) -> str:
        return str(self.endpoint) + (
            "" if self.address == self.endpoint.host else f" ({self.address})"
        )


@dataclass(eq=False)
class Route:
    """A node, reached by RDMA over a rail, or by HTTP alone."""

    node: Node = field(repr=False)
    rail: Rail | None
    backoff: Backoff = field(default_factory=Backoff)
    broken: bool = False  # RDMA was declined, or failed repeatedly
    no_dc_until: float = 0  # the node serves only RC


@dataclass
class _RailHealth:
    """What has happened on a rail since it last carried a transfer."""

    worked_at: float = -math.inf
    failed_nodes: set[Node] = field(default_factory=set)
    backoff: Backoff = field(default_factory=Backoff)


@dataclass
class History:
    """What has failed during one request."""

    failures: Counter[Node | Rail | Route | None] = field(default_factory=Counter)
    unavailable: Counter[Node] = field(default_factory=Counter)
    rail_failures: Counter[Rail | None] = field(default_factory=Counter)  # it may be the cause
    answered: Counter[Node] = field(default_factory=Counter)  # but the caller has asked again
    problem: tuple[str, str] | None = None  # the message and reason of the last RDMA failure
    deadline: Deadline = NEVER


def resolve(endpoints: Sequence[Endpoint]) -> list[Node]:
    """Return the endpoints' routable addresses. Of a dual-stack name, only the IPv4 ones count."""
    nodes: list[Node] = []
    problems: list[str] = []
    for endpoint in endpoints:
        found: list[Node] = []
        try:
            addresses = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_DGRAM)
        except OSError as error:
            problems.append(f"{endpoint}: {error}")
            continue
        for family, kind, _, _, address in addresses:
            try:
                with socket.socket(family, kind) as probe:
                    probe.connect(address)  # looks up the route and sends nothing
                    found.append(Node(endpoint, str(address[0]), probe.getsockname()[0]))
            except OSError as error:
                problems.append(f"{endpoint}: {error}")
        nodes += [node for node in found if ":" not in node.address] or found
    if not nodes:
        raise UnavailableError("cannot reach any endpoint; check the names: " + "; ".join(problems))
    random.SystemRandom().shuffle(nodes)  # ranks share a seed, but must not share their first node
    return nodes


class Router:
    """Spreads attempts over nodes and rails, and steers them away from failures.

    A failed transfer does not say whether the node's port or ours is at fault. So health is kept
    for each pair, and a retry changes both if it can. A rail that fails at several nodes in a row
    is set aside as a whole: GPU hosts have many that lead only to other GPUs. Among equally healthy
    routes the least loaded wins, and then the least recently used.
    """

    def __init__(
        self, endpoints: Sequence[Endpoint], nodes: list[Node], rails: Sequence[Rail]
    ) -> None:
        self.nodes = nodes
        self._endpoints = endpoints
        self._rails = list(rails)
        self._lock = threading.Lock()
        self._load: Counter[Node | Rail | None] = Counter()
        self._health: dict[Rail | None, _RailHealth] = {r: _RailHealth() for r in (None, *rails)}
        self._lateness = Lateness()
        self._last_problem = ("no route is usable", "unreachable")
        self._resolved_at = time.monotonic()

    @contextmanager
    def pick(
        self,
        history: History,
        *,
        rdma: bool,
        insist: bool,
        distances: Mapping[Rail, int] | None = None,
    ) -> Iterator[Route]:
        """Lend the best route, or raise RDMAUnavailableError if no route for RDMA is left.

        With insist, a route is ruled out only after it has failed for this very request. With
        distances, only those rails are used, and the nearest healthy one wins.
        """
        self._refresh(wait=not history.deadline.is_set)
        with self._lock:
            now = time.monotonic()
            nodes = [
                n for n in self.nodes if history.unavailable[n] < _TRIES_PER_ROUTE
            ] or self.nodes
            if not insist:
                nodes = [n for n in nodes if n.backoff.until <= now] or nodes
            if rdma:
                routes = self._rdma_routes(nodes, history, math.inf if insist else now, distances)
            else:
                routes = [node.route(None) for node in nodes]
            route = min(routes, key=lambda route: self._cost(route, history, now, distances))
            self._take_turn(route, now)
            self._lateness.take_turn(route.node, route.rail, history.deadline.at - now, now)
            self._load.update((route.node, route.rail))
        try:
            yield route
        finally:
            with self._lock:
                self._load.subtract((route.node, route.rail))

    def _rdma_routes(
        self, nodes: list[Node], history: History, now: float, distances: Mapping[Rail, int] | None
    ) -> list[Route]:
        rails = [
            rail
            for rail in self._rails
            if history.rail_failures[rail] < _TRIES_PER_RAIL
            and self._health[rail].backoff.until <= now
            and (distances is None or rail in distances)
        ]
        usable = [
            route
            for route in (node.route(rail) for node in nodes for rail in rails)
            if history.failures[route] < _TRIES_PER_ROUTE
            and (not route.broken or route.backoff.until <= now)
        ]
        if not usable:
            raise RDMAUnavailableError(*(history.problem or self._last_problem))
        return usable

    def _cost(
        self, route: Route, history: History, now: float, distances: Mapping[Rail, int] | None
    ) -> tuple[float, ...]:
        node, rail, health = route.node, route.rail, self._health[route.rail]
        doubts = route.backoff.failures + len(health.failed_nodes) + math.isinf(health.worked_at)
        return (
            history.unavailable[node],
            max(node.backoff.until, route.backoff.until, health.backoff.until) > now,
            self._lateness.cost(node, rail, history.deadline.at - now, now),
            history.answered[node],
            history.failures[node] + history.failures[rail],
            doubts if history.failures else 0,  # only first attempts explore
            distances[rail] if distances and rail else 0,
            self._load[node],
            (self._load[rail] + 1) / max(rail.gbps, 1) if rail else 0,
        )

    def _take_turn(self, route: Route, now: float) -> None:
        self.nodes = sorted(self.nodes, key=lambda node: node is route.node)
        self._rails.sort(key=lambda rail: rail is route.rail)
        for backoff in (route.node.backoff, route.backoff, self._health[route.rail].backoff):
            if backoff.failures and backoff.until <= now:  # one attempt finds out for all
                backoff.until = now + backoff.delay

    def _refresh(self, *, wait: bool) -> None:
        """Follow changes in DNS. If that fails, the known addresses stay."""
        with self._lock:
            if time.monotonic() - self._resolved_at < _RESOLVE_SECONDS:
                return
            self._resolved_at = time.monotonic()
        if wait:
            self._resolve()
        else:
            detach(self._resolve)

    def _resolve(self) -> None:
        with suppress(UnavailableError):
            fresh = resolve(self._endpoints)
            resolved = {node.endpoint for node in fresh}
            with self._lock:
                known = {(node.endpoint, node.address): node for node in self.nodes}
                kept = [node for node in self.nodes if node.endpoint not in resolved]
                self.nodes = kept + [known.get((n.endpoint, n.address), n) for n in fresh]

    def succeeded(self, route: Route) -> None:
        with self._lock:
            route.node.backoff, route.backoff, route.broken = Backoff(), Backoff(), False
            self._health[route.rail] = _RailHealth(time.monotonic())
            self._lateness.answered(route.node, route.rail)

    def node_answered(self, route: Route) -> None:
        with self._lock:
            route.node.backoff = Backoff()
            self._lateness.answered(route.node, None)

    def missed_deadline(self, route: Route, waited: float) -> None:
        with self._lock:
            self._lateness.missed(route.node, route.rail, waited, time.monotonic())

    def node_failed(self, route: Route, history: History, began: float) -> None:
        history.failures.update((route.node, route.rail))
        history.unavailable[route.node] += 1
        with self._lock:
            route.node.backoff.fail(began)

    def rdma_failed(
        self,
        route: Route,
        history: History,
        began: float,
        error: RDMAUnavailableError,
        *,
        declined: bool,
        suspect_rail: bool,
    ) -> None:
        """Record that the node declined RDMA, which it would do again, or that a transfer broke."""
        rail = route.rail
        assert rail is not None
        history.problem = (f"{rail.name} to {route.node}: {error}", error.reason)
        if down := not rail.is_active():
            history.problem = (f"the port {rail.name} of this host is down", "port_down")
        history.failures.update((route.node, rail))
        history.failures[route] += _TRIES_PER_ROUTE if declined else 1
        history.rail_failures[rail] += _TRIES_PER_RAIL if down else suspect_rail
        with self._lock:
            self._last_problem = history.problem
            route.backoff.fail(began, _DECLINE_SECONDS if declined else 1)
            route.broken = declined or route.backoff.failures >= _TRIES_PER_ROUTE
            health = self._health[rail]
            if suspect_rail and health.worked_at < began:
                health.failed_nodes.add(route.node)
            if down or len(health.failed_nodes) >= _NODES_TO_BLAME_RAIL:
                never_worked = math.isinf(health.worked_at)
                health.backoff.fail(began, _UNPROVEN_SECONDS if never_worked else _DECLINE_SECONDS)
