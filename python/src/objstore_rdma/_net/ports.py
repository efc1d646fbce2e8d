"""Which ports may carry object data to which nodes, and which probes are due.

Most ports of a GPU host lead only to other GPUs, and a transfer on one fails after seconds. So a
node that has probes is offered a port only after some node's probe has reached it. A failed
transfer suspends its route until a probe succeeds there. If the port has carried nothing meanwhile,
it needs a new proof too. docs/rdma-protocol.md#port-probes has the rule.

An empty probe passes on some paths that fail transfers, such as one that drops long packets. So a
probe lifts a suspension, but only a transfer resets the backoff.

This module does no I/O and has no timer. The router asks it at each request, under its own lock.
"""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from .._threads.backoff import Backoff
from .._verbs import Rail
from ..errors import RDMAUnavailableError
from .nodes import Node, Route

TRIES_PER_ROUTE = 2
_NODES_TO_BLAME_PORT = 3
_MAX_PROBES_PER_PORT = 4  # at once
_HEDGE_SECONDS = 2  # a node answers a probe within one
_HEDGE_UNKNOWN_SECONDS = 0.25  # at a node that has never answered
_RETEST_SECONDS = 2
_DECLINE_SECONDS = 10
_NEVER_WORKED_SECONDS = 60
_OWN_PROBLEMS = ("dc_mtu", "dc_no_answer")


class Failure(NamedTuple):
    """Why RDMA failed on a route."""

    error: RDMAUnavailableError
    # `down` is this host's port. `path` may be either end. `busy` is an overloaded node.
    cause: Literal["down", "path", "node", "busy"]
    declined: bool = False  # the node would answer the same again


# `skipped` means that the node has no probes. An exception says nothing about RDMA.
ProbeResult = Literal["answered", "skipped"] | Failure | Exception


@dataclass
class _Port:
    proven: bool = False
    failed_probe: bool = False
    worked_at: float = -math.inf  # its proof, or its last transfer
    doubted_at: float = -math.inf  # when a failed transfer took the proof away
    probes: dict[Route, float] = field(default_factory=dict)  # when each running one began
    problem: tuple[str, str] | None = None  # the message and reason of the last failure
    # A successful transfer resets the rest.
    failed_at: dict[Node, float] = field(default_factory=dict)
    down_at: float = -math.inf
    backoff: Backoff = field(default_factory=Backoff)

    @property
    def is_untested(self) -> bool:
        """Whether the port's first probe is still running."""
        return bool(self.probes) and math.isinf(self.worked_at) and not self.backoff.failures

    def has_failed(self, since: float = 0) -> bool:
        nodes = sum(at >= since for at in self.failed_at.values())
        return self.down_at >= since or nodes >= _NODES_TO_BLAME_PORT


def nodes_with_probes(nodes: Sequence[Node]) -> set[Node]:
    """Nodes that have not answered yet count, unless all that have answered lack probes."""
    known = [node.has_probes for node in nodes if node.features]
    presumed = any(known) or not known
    return {node for node in nodes if (node.has_probes if node.features else presumed)}


class Ports:
    """The health of one client's ports and of their routes."""

    def __init__(self) -> None:
        self._ports: defaultdict[Rail | None, _Port] = defaultdict(_Port)

    def may_be_usable(self, rail: Rail, probing: set[Node], now: float) -> bool:
        """Report whether the port is proven, or presumed to work."""
        port = self._ports[rail]
        return port.proven or not (
            (port.failed_probe and probing)
            or port.is_untested
            or (port.backoff.until > now and port.has_failed())
        )

    def usable(
        self, rail: Rail, nodes: Sequence[Node], probing: set[Node], now: float
    ) -> Iterator[Route]:
        """Yield the routes that may carry object data. `probing` are the nodes with probes."""
        if not self.may_be_usable(rail, probing, now):
            return
        port = self._ports[rail]
        for node in nodes:
            route = node.route(rail)
            if node in probing:
                if port.proven and not route.suspended:
                    yield route
            elif not route.broken or route.backoff.until <= now:
                yield route

    def due(self, rail: Rail, nodes: Sequence[Node], now: float) -> Route | None:
        """Return the route to probe in the background now, if any."""
        port = self._ports[rail]
        if port.probes or (not port.proven and port.backoff.until > now):
            return None
        routes = [node.route(rail) for node in nodes]
        if port.proven:
            routes = [r for r in routes if (r.retest_at if r.suspended else r.dc_retest_at) <= now]
        return min(routes, key=lambda route: _probe_order(route, now), default=None)

    def worth_awaiting(
        self, rail: Rail, routes: list[Route], since: float | None, waiting_since: float
    ) -> list[Route]:
        """Return the routes whose probe may yet help a request that has no usable one.

        With `since`, earlier failures do not count.
        """
        open_routes = [r for r in routes if r.probe_error_at < waiting_since]
        errors = len(routes) - len(open_routes)
        if self._ports[rail].has_failed(since or 0) or errors >= _NODES_TO_BLAME_PORT:
            return []
        if since is None:
            return [route for route in open_routes if not route.broken]
        return [route for route in open_routes if route.probe_failed_at < since]

    def urgent(self, rail: Rail, routes: list[Route], now: float) -> Route | None:
        """Return which of the awaited routes to probe now. A slow probe is hedged."""
        probes = self._ports[rail].probes
        if len(probes) >= _MAX_PROBES_PER_PORT:
            return None
        for route, began in probes.items():
            patience = _HEDGE_SECONDS if route.node.features else _HEDGE_UNKNOWN_SECONDS
            if route in routes and now < began + patience:
                return None
        idle = [route for route in routes if route not in probes]
        return min(idle, key=lambda route: _probe_order(route, now), default=None)

    def probe_started(self, route: Route, now: float) -> None:
        port = self._ports[route.rail]
        port.probes[route] = now
        route.retesting_dc = port.proven and not route.suspended and route.dc_retest_at <= now
        if route.retesting_dc:
            route.postpone_dc()

    def presume_no_dc(self, route: Route, nodes: Sequence[Node]) -> None:
        """Let a port whose first answer came over RC start with RC at all nodes.

        The MTU or key that differs is probably its own, and each node would fail a transfer.
        """
        problem = route.dc_problem
        if self._ports[route.rail].proven or not problem or problem.reason not in _OWN_PROBLEMS:
            return
        for other in (node.route(route.rail) for node in nodes):
            if other.dc_problem is None:
                other.dc_retest_at = 0

    def probe_ended(self, route: Route, began: float, result: ProbeResult) -> None:
        port = self._ports[route.rail]
        port.probes.pop(route, None)
        if route.retesting_dc:
            route.retesting_dc = False
            return  # RC works, whatever the result
        if result == "answered":
            if began >= port.doubted_at:  # an older probe says nothing about the last failure
                self._probe_answered(route)
        elif isinstance(result, Failure):
            self._probe_failed(route, began, result)
        elif isinstance(result, Exception):
            route.probe_error, route.probe_error_at = result, time.monotonic()
            route.backoff.fail(began, _RETEST_SECONDS)
            route.retest_at = route.backoff.until
        if not isinstance(result, str) and not port.proven:
            port.backoff.fail(began, _RETEST_SECONDS)

    def _probe_answered(self, route: Route) -> None:
        route.suspended = route.broken = False
        route.backoff.until = 0
        port = self._ports[route.rail]
        if not port.proven:
            port.proven, port.failed_probe = True, False
            port.worked_at, port.down_at = time.monotonic(), -math.inf
            port.backoff.until = 0

    def _probe_failed(self, route: Route, began: float, failure: Failure) -> None:
        port = self._ports[route.rail]
        port.problem = _describe(route, failure)
        if failure.cause == "down":
            port.proven, port.down_at = False, began
            return
        route.suspended = route.broken = True
        route.probe_failed_at = began
        route.backoff.fail(began, _RETEST_SECONDS)
        route.retest_at = route.backoff.until
        if not port.proven and failure.cause != "node":
            port.failed_at[route.node] = began
            port.failed_probe |= failure.cause == "path"

    def transfer_started(self, route: Route, now: float) -> None:
        port = self._ports[route.rail]
        if not port.proven and port.has_failed():
            port.backoff.take_turn(now)

    def transfer_succeeded(self, route: Route) -> None:
        port = self._ports[route.rail]
        if port.proven or port.has_failed():  # otherwise the backoff paces only probes
            port.backoff = Backoff()
        port.worked_at, port.down_at = time.monotonic(), -math.inf
        port.failed_at.clear()
        route.backoff, route.broken = Backoff(), False

    def transfer_failed(self, route: Route, began: float, failure: Failure) -> None:
        port = self._ports[route.rail]
        port.problem = _describe(route, failure)
        route.backoff.fail(began, _DECLINE_SECONDS if failure.declined else 1)
        route.suspended = True
        route.broken = failure.declined or route.backoff.failures >= TRIES_PER_ROUTE
        route.retest_at = route.backoff.until if route.broken else 0
        if failure.cause == "down":
            port.down_at = began
        elif failure.cause != "path" or port.worked_at >= began:
            return
        elif port.proven or not route.node.has_probes:  # concurrent failures await one probe
            port.failed_at[route.node] = began
        if port.proven:
            port.proven, port.doubted_at = False, time.monotonic()
        if port.has_failed():
            never_worked = math.isinf(port.worked_at)
            port.backoff.fail(began, _NEVER_WORKED_SECONDS if never_worked else _DECLINE_SECONDS)

    def is_avoided(self, route: Route, now: float) -> bool:
        """Report whether a usable route's node owes a probe's answer, or its port has failed."""
        port = self._ports[route.rail]
        return route in port.probes or (port.backoff.until > now and port.has_failed())

    def doubts(self, rail: Rail | None) -> int:
        """Rank a port for a retry. Nodes without probes may be offered one that never worked."""
        port = self._ports[rail]
        return len(port.failed_at) + math.isinf(port.worked_at)

    def has_worked(self, rail: Rail) -> bool:
        return not math.isinf(self._ports[rail].worked_at)

    def awaits_first_result(self) -> bool:
        return any(port.is_untested for port in self._ports.values())

    def explain(self, rails: Sequence[Rail]) -> RDMAUnavailableError:
        """Name each port's problem. The reason is that of the port that worked last."""
        ports = sorted((self._ports[rail] for rail in rails), key=lambda port: -port.worked_at)
        problems = [port.problem for port in ports if port.problem]
        if not problems:
            return RDMAUnavailableError("no route is usable", "unreachable")
        return RDMAUnavailableError("; ".join(text for text, _ in problems), problems[0][1])


def _probe_order(route: Route, now: float) -> tuple[float, ...]:
    """Prefer a node that is up, and at which this port has not failed, or failed longest ago."""
    node = route.node
    return node.backoff.until > now, route.backoff.failed_at, node.features is None


def _describe(route: Route, failure: Failure) -> tuple[str, str]:
    assert route.rail is not None
    if failure.cause == "down":
        return f"the port {route.rail.name} of this host is down", "port_down"
    return f"{route.rail.name} to {route.node}: {failure.error}", failure.error.reason
