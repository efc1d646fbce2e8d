"""A GPU host's choice of ports at 24 nodes, in simulated time."""

import random
import time
from collections import Counter
from contextlib import ExitStack, suppress
from dataclasses import dataclass

import pytest

from objstore_rdma import RDMAUnavailableError
from objstore_rdma._config import parse_endpoints
from objstore_rdma._net.features import Features
from objstore_rdma._net.nodes import resolve
from objstore_rdma._net.ports import Failure
from objstore_rdma._net.routes import History, Router

SILENT = Failure(RDMAUnavailableError("lost", "no_answer"), "path")


@dataclass(frozen=True)
class Rail:
    name: str
    gbps = 400


class Host:
    """A probe takes a millisecond, or a second if its port or node is in `silent`."""

    def __init__(self, monkeypatch, useless, released=0):
        self.now, self.running, self.probes, self.failures = 1, {}, [], 0
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        rng = random.Random(1)
        monkeypatch.setattr(random, "SystemRandom", lambda: rng)
        self.nodes = resolve(parse_endpoints([f"http://127.0.0.1:{i + 1}" for i in range(24)]))
        for i, node in enumerate(self.nodes):
            names = "" if i < released else "rdma-probe"
            node.features = Features.of(200, {"x-objstore-features": names})
        self.rails = [Rail(f"mlx5_{i}:1") for i in range(10)]
        self.silent, self.only_probes_pass = set(self.rails[:useless]), set()
        self.router = Router((), self.nodes, self.rails, None)
        self.router._start_probe = self._start_probe
        self.router._lock.wait = lambda _: self.advance(0.01)

    def _start_probe(self, route):
        self.probes.append(route)
        self.running[route] = self.now
        self.router._ports.probe_started(route, self.now)
        return True

    def advance(self, seconds):
        end = self.now + seconds
        for silent, takes in (False, 0.001), (True, 1):
            for route, began in list(self.running.items()):
                if bool(self.silent & {route.node, route.rail}) == silent and began + takes <= end:
                    self.now = max(self.now, began + takes)
                    del self.running[route]
                    self.router._ports.probe_ended(route, began, SILENT if silent else "answered")
        self.now = end

    def transfer(self, insist=False):
        """Returns the route that worked, or None for HTTP."""
        history = History(began=self.now)
        with suppress(RDMAUnavailableError):
            while True:
                route = self.router.pick(history, rdma=True, insist=insist)
                self.router.release(route)
                began = self.now = self.now + 0.001
                self.advance(0.001)
                if not (self.silent | self.only_probes_pass) & {route.node, route.rail}:
                    self.router.succeeded(route)
                    return route
                self.failures += 1
                self.router.rdma_failed(route, history, began, SILENT)
        return None

    def work(self, seconds, transfers=100):
        return [(self.transfer(), self.advance(seconds / transfers))[0] for _ in range(transfers)]


def test_one_probe_for_each_port_opens_all_nodes(monkeypatch):
    host = Host(monkeypatch, useless=8)
    routes = host.work(0)
    assert host.now < 2
    assert (len(host.probes), host.failures) == (10, 0)
    assert {route.rail for route in routes} == set(host.rails[8:])
    assert {route.node for route in routes} == set(host.nodes)


def test_retests_are_rare_change_the_node_and_find_a_repaired_port(monkeypatch):
    host = Host(monkeypatch, useless=8)
    host.work(3600)
    nodes = [route.node for route in host.probes if route.rail is host.rails[0]]
    assert 8 < len(nodes) == len(set(nodes)) < 20
    host.silent.clear()
    assert {route.rail for route in host.work(900)} == set(host.rails)
    assert host.failures == 0


def test_without_a_port_only_the_first_request_waits_unless_rdma_is_required(monkeypatch):
    host = Host(monkeypatch, useless=10)
    assert host.work(0) == [None] * 100
    assert (len(host.probes), host.failures, round(host.now)) == (30, 0, 4)
    host.silent.remove(host.rails[3])
    assert host.transfer(insist=True).rail is host.rails[3]


def test_nodes_with_dead_ports_condemn_no_port_and_fail_each_route_once(monkeypatch):
    host = Host(monkeypatch, useless=8)
    dead = {*host.nodes[:2], *host.nodes[4::4]}
    host.silent |= dead
    assert all(host.work(600, 300))
    assert host.failures <= 2 * len(dead)
    host.silent -= dead
    assert {route.node for route in host.work(900)} == set(host.nodes)


def test_a_port_that_dies_fails_one_transfer(monkeypatch):
    host = Host(monkeypatch, useless=8)
    host.work(1)
    host.silent.add(host.rails[8])
    assert all(host.work(600))
    assert host.failures == 1


def test_concurrent_failures_of_the_only_port_cause_no_fallback(monkeypatch):
    host = Host(monkeypatch, useless=9)
    host.work(1)
    routes = [host.router.pick(History(), rdma=True, insist=False) for _ in range(64)]
    began = host.now
    host.advance(3.2)
    for route in routes:
        host.router.rdma_failed(route, History(), began, SILENT)
        host.router.release(route)
    assert {route.node for route in host.work(1)} == set(host.nodes)


def test_a_port_that_passes_only_probes_is_tried_ever_less(monkeypatch):
    host = Host(monkeypatch, useless=8)
    host.only_probes_pass.add(host.rails[8])
    assert all(host.work(600, 300))
    assert host.failures < 12


@pytest.mark.parametrize("useless", [8, 10])
def test_released_nodes_get_no_probe_and_suspensions_expire(monkeypatch, useless):
    host = Host(monkeypatch, useless, released=24)
    assert Counter(map(bool, host.work(1))) == {useless < 10: 100}
    assert host.failures <= 3 * useless
    host.silent.clear()
    host.advance(100)
    assert {route.rail for route in host.work(1)} == set(host.rails)
    assert not host.probes


def test_released_nodes_get_no_port_that_failed_at_a_newer_one(monkeypatch):
    host = Host(monkeypatch, useless=8, released=23)
    assert {route.node for route in host.work(1) + host.work(900)} == set(host.nodes)
    assert ({route.node for route in host.probes}, host.failures) == ({host.nodes[23]}, 0)


@pytest.mark.parametrize("released", [0, 5])
def test_the_shortcut_picks_the_route_that_costs_least(monkeypatch, released):
    host, rng, shortcuts = Host(monkeypatch, 2, released), random.Random(6), 0
    router, distances = host.router, {rail: i % 3 for i, rail in enumerate(host.rails[1:])}
    host.work(0)
    for _ in range(30):
        host.silent ^= {rng.choice(host.nodes + host.rails[5:])}
        host.work(rng.choice([0, 5]), 10)
        router.node_failed(rng.choice(router.nodes[:5]).route(None), History(), host.now)
        for rail in host.rails:
            router.nodes[rng.randrange(5)].route(rail).backoff.until = host.now + 0.5
        with ExitStack() as running, suppress(RDMAUnavailableError):
            for near in rng.choices([None, distances], k=10):
                history = History(began=host.now)
                shortcuts += router._plain_route(history, near) is not None
                routes = router._await_routes(history, near, insist=False)
                costs = [router._cost(route, history, host.now, near) for route in routes]
                route = router.pick(history, rdma=True, insist=False, distances=near)
                running.callback(router.release, route)
                assert route is routes[costs.index(min(costs))]
    assert 30 < shortcuts < 300
