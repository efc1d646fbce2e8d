"""Chooses the node and the rail for each attempt."""

from __future__ import annotations

import math
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from operator import is_

from .._config import Endpoint
from .._deadline import NEVER, Deadline, SharedStep
from .._threads import handover
from .._threads.backoff import Backoff
from .._verbs import Rail
from ..errors import UnavailableError
from .lateness import Lateness
from .nodes import Node, Route, resolve
from .ports import TRIES_PER_ROUTE, Failure, Ports, ProbeResult, nodes_with_probes

_TRIES_PER_RAIL = 4
_RESOLVE_SECONDS = 60
_POLL_SECONDS = 0.05  # for cancellation and hedging; a probe's result wakes requests at once
_STRAGGLER_SECONDS = 0.1


Probe = Callable[[Route, Deadline, Callable[[], bool]], ProbeResult]


class ProbeError(Exception):
    """A probe met an error that the waiting request would have met too, such as a dead node."""

    def __init__(self, route: Route, error: Exception) -> None:
        super().__init__(str(error))
        self.route = route
        self.error = error


@dataclass
class History:
    """What has failed during one request."""

    failures: Counter[Node | Rail | Route | None] = field(default_factory=Counter)
    unavailable: Counter[Node] = field(default_factory=Counter)
    rail_failures: Counter[Rail | None] = field(default_factory=Counter)  # it may be the cause
    answered: Counter[Node] = field(default_factory=Counter)  # but the caller has asked again
    began: float = field(default_factory=time.monotonic)
    deadline: Deadline = NEVER
    check: Callable[[], None] = field(default=lambda: None)  # raises if the call must end

    def allows(self, route: Route) -> bool:
        return self.failures[route] < TRIES_PER_ROUTE


class Router:
    """Spreads attempts over nodes and rails, and steers them away from failures.

    A failed transfer does not say whether the node's port or ours is at fault. So health is kept
    for each pair, and a retry changes both if it can. Among equally healthy routes the least
    loaded wins, and then the least recently used.

    Requests also start the probes that are due, so an idle client sends none.
    """

    def __init__(
        self, endpoints: Sequence[Endpoint], nodes: list[Node], rails: Sequence[Rail], probe: Probe
    ) -> None:
        """The caller may append to `rails`."""
        self.nodes = nodes
        self._endpoints = endpoints
        self._opened = rails
        self._rails: list[Rail] = []  # the least recently used first
        self._probe = probe
        self._lock = threading.Condition()  # notified when a probe ends
        self._waiting = 0  # requests
        self._load: defaultdict[Node | Rail | None, int] = defaultdict(int)
        self._ports = Ports()
        self._lateness = Lateness()
        self._resolved_at = time.monotonic()

    def pick(
        self,
        history: History,
        *,
        rdma: bool,
        insist: bool,
        distances: Mapping[Rail, int] | None = None,
        approve: Callable[[Route], None] = lambda _: None,
    ) -> Route:
        """Lend the best route until `release`. Raise RDMAUnavailableError if none for RDMA is left.

        With insist, a route is ruled out only after it has failed for this very request. With
        distances, only those rails are used, and the nearest healthy one wins. If `approve` raises
        an error, the route keeps its turn for the caller's next request.
        """
        self._refresh(wait=not history.deadline.is_set)
        with self._lock:
            route = self._plain_route(history, distances) if rdma else None
            if route is None:
                if rdma:
                    routes = self._await_routes(history, distances, insist=insist)
                else:
                    routes = [node.route(None) for node in self._live_nodes(history, insist=insist)]
                now = time.monotonic()
                route = min(routes, key=lambda route: self._cost(route, history, now, distances))
            now = time.monotonic()
            approve(route)
            self._take_turn(route, now)
            self._lateness.take_turn(route.node, route.rail, history.deadline.at - now, now)
            self._load[route.node] += 1
            self._load[route.rail] += 1
        return route

    def release(self, route: Route) -> None:
        with self._lock:
            self._load[route.node] -= 1
            self._load[route.rail] -= 1

    def _plain_route(self, history: History, distances: Mapping[Rail, int] | None) -> Route | None:
        """Return the route of the best node and the best rail, if nothing speaks against it.

        No other route then costs less. Comparing them all, such as 24 nodes on 8 rails, would take
        longer than the rest of a request.
        """
        now, probing = time.monotonic(), nodes_with_probes(self.nodes)
        self._prepare_rails(probing, now)
        rails = [rail for rail in self._rails if distances is None or rail in distances]
        rails = [rail for rail in rails if self._ports.may_be_usable(rail, probing, now)]
        nodes = [node for node in self.nodes if node.backoff.until <= now]
        if history.failures or history.answered or not (rails and nodes):
            return None
        node = min(nodes, key=self._load.__getitem__)
        rail = min(rails, key=lambda rail: self._rail_cost(rail, distances))
        route = next(self._ports.usable(rail, [node], probing, now), None)
        if route is None or any(self._health_cost(route, history, now)):
            return None
        return route

    def _prepare_rails(self, probing: set[Node], now: float) -> None:
        """Adopt the rails that have been opened since, and start the probes that are due."""
        self._rails += self._opened[len(self._rails) :]
        nodes = [node for node in self.nodes if node in probing]
        for rail in self._rails:
            if route := self._ports.due(rail, nodes, now):
                self._start_probe(route)

    def usable_rails(self, history: History, *, insist: bool) -> list[Rail]:
        """Wait for a port as `pick` does, and briefly for others that answer about as fast."""
        with self._lock:
            self._await_routes(history, None, insist=insist)
            seconds = min(_STRAGGLER_SECONDS, history.deadline.remaining())
            self._lock.wait_for(lambda: not self._ports.awaits_first_result(), seconds)
            usable = {route.rail for route in self._await_routes(history, None, insist=insist)}
        return [rail for rail in self._opened if rail in usable]

    def current_nodes(self) -> list[Node]:
        """Return the nodes, and start to look their names up again if that is due."""
        self._refresh(wait=False)
        return self.nodes

    def working_rails(self) -> list[Rail]:
        """Return the ports that have ever answered a probe or carried a transfer."""
        with self._lock:
            return [rail for rail in self._opened if self._ports.has_worked(rail)]

    def _live_nodes(self, history: History, *, insist: bool) -> list[Node]:
        now = time.monotonic()
        nodes = [n for n in self.nodes if history.unavailable[n] < TRIES_PER_ROUTE] or self.nodes
        return nodes if insist else [n for n in nodes if n.backoff.until <= now] or nodes

    def _await_routes(
        self, history: History, distances: Mapping[Rail, int] | None, *, insist: bool
    ) -> list[Route]:
        """Return the usable routes for RDMA as soon as there is one."""
        began = time.monotonic()
        while True:
            now, probing = time.monotonic(), nodes_with_probes(self.nodes)
            self._prepare_rails(probing, now)
            nodes = self._live_nodes(history, insist=insist)
            rails = [
                rail
                for rail in self._rails
                if history.rail_failures[rail] < _TRIES_PER_RAIL
                and (distances is None or rail in distances)
            ]
            routes = [
                route
                for rail in rails
                for route in self._ports.usable(rail, nodes, probing, math.inf if insist else now)
                if history.allows(route)
            ]
            if routes:
                return routes
            history.check()
            self._waiting += 1
            try:
                nodes = [node for node in nodes if node in probing]
                self._await_probe(history, rails, nodes, began, insist=insist)
            finally:
                self._waiting -= 1

    def _await_probe(
        self, history: History, rails: list[Rail], nodes: list[Node], began: float, *, insist: bool
    ) -> None:
        """Probe without backoff and wait a moment, or raise if no probe can help the request."""
        hopeful = self._ports.awaits_first_result()
        for rail in sorted(rails, key=self._ports.doubts):
            routes = [route for node in nodes if history.allows(route := node.route(rail))]
            since = history.began if insist else None
            routes = self._ports.worth_awaiting(rail, routes, since, began)
            hopeful |= bool(routes)
            urgent = self._ports.urgent(rail, routes, time.monotonic())
            if urgent and not self._start_probe(urgent):
                self._lock.release()
                try:
                    handover.apart(partial(self._run_probe, urgent, history.deadline))
                finally:
                    self._lock.acquire()
                return
        if hopeful:
            self._lock.wait(min(_POLL_SECONDS, history.deadline.remaining()))
            return
        for node in sorted(nodes, key=lambda node: history.unavailable[node]):
            for route in map(node.route, rails):
                if route.probe_error is not None and route.probe_error_at >= began:
                    raise ProbeError(route, route.probe_error)
        raise self._ports.explain(self._opened)

    def _start_probe(self, route: Route) -> bool:
        started = handover.start(partial(self._run_probe, route, NEVER), name="objstore-ports")
        if started:  # it cannot end before the caller releases the lock
            self._ports.probe_started(route, time.monotonic())
        return started

    def _run_probe(self, route: Route, limit: Deadline) -> None:
        with self._lock:  # whoever has started this thread records that first
            began = time.monotonic()
        result = self._probe(route, limit, self._is_awaited)
        with self._lock:
            if result == "answered":
                self._ports.presume_no_dc(route, self.nodes)
            self._ports.probe_ended(route, began, result)
            self._lock.notify_all()

    def _is_awaited(self) -> bool:
        with self._lock:
            return self._waiting > 0

    def _cost(
        self, route: Route, history: History, now: float, distances: Mapping[Rail, int] | None
    ) -> tuple[float, ...]:
        distance, load = self._rail_cost(route.rail, distances) if route.rail else (0, 0)
        return (*self._health_cost(route, history, now), distance, self._load[route.node], load)

    def _rail_cost(self, rail: Rail, distances: Mapping[Rail, int] | None) -> tuple[int, float]:
        return distances[rail] if distances else 0, (self._load[rail] + 1) / max(rail.gbps, 1)

    def _health_cost(self, route: Route, history: History, now: float) -> tuple[float, ...]:
        node, rail = route.node, route.rail
        return (
            history.unavailable[node],
            max(node.backoff.until, route.backoff.until) > now
            or self._ports.is_avoided(route, now),
            self._lateness.cost(node, rail, history.deadline.at - now, now),
            history.answered[node],
            history.failures[node] + history.failures[rail],
            route.backoff.failures + self._ports.doubts(rail) if history.failures else 0,
        )

    def _take_turn(self, route: Route, now: float) -> None:
        self.nodes = sorted(self.nodes, key=partial(is_, route.node))
        self._rails.sort(key=partial(is_, route.rail))
        route.node.backoff.take_turn(now)
        route.backoff.take_turn(now)
        self._ports.transfer_started(route, now)

    def _refresh(self, *, wait: bool) -> None:
        """Follow changes in DNS. If that fails, the known addresses stay."""
        with self._lock:
            if time.monotonic() - self._resolved_at < _RESOLVE_SECONDS:
                return
            self._resolved_at = time.monotonic()
        if wait:
            SharedStep[None]().run(self._resolve, NEVER)
        else:
            handover.detach(self._resolve)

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
            route.node.backoff = Backoff()
            self._ports.transfer_succeeded(route)
            self._lateness.answered(route.node, route.rail)

    def node_answered(self, route: Route) -> None:
        with self._lock:
            route.node.backoff = Backoff()
            self._lateness.answered(route.node, None)

    def missed_deadline(self, route: Route, waited: float) -> None:
        if route.rail:  # short deadlines pass before a node reports that the port has changed
            route.rail.is_active()
        with self._lock:
            self._lateness.missed(route.node, route.rail, waited, time.monotonic())

    def node_failed(self, route: Route, history: History, began: float) -> None:
        history.failures.update((route.node, route.rail))
        history.unavailable[route.node] += 1
        with self._lock:
            route.node.backoff.fail(began)

    def rdma_failed(self, route: Route, history: History, began: float, failure: Failure) -> None:
        """Record that the node declined RDMA, or that a transfer broke."""
        history.failures.update((route.node, route.rail))
        history.failures[route] += TRIES_PER_ROUTE if failure.declined else 1
        down = failure.cause == "down"
        history.rail_failures[route.rail] += _TRIES_PER_RAIL if down else failure.cause == "path"
        with self._lock:
            self._ports.transfer_failed(route, began, failure)
