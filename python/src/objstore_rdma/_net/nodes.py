"""The addresses of the endpoints, and what a client has learned about each."""

from __future__ import annotations

import math
import random
import socket
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from .._config import Endpoint
from .._threads.backoff import Backoff
from .._verbs import Rail
from ..errors import UnavailableError
from .features import Features

_NO_DC_SECONDS = 60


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
    hides_probes_until: float = 0  # it lists them, but a proxy or a policy keeps them away

    @property
    def has_probes(self) -> bool:
        listed = self.features is not None and self.features.has_probes
        return listed and self.hides_probes_until <= time.monotonic()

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
    suspended: bool = False  # until a probe succeeds
    retest_at: float = 0
    probe_failed_at: float = -math.inf
    probe_error: Exception | None = None  # of the last probe that had no result
    probe_error_at: float = -math.inf

    def uses_dc(self) -> bool:
        return self.rail is not None and self.rail.has_dc and self.no_dc_until <= time.monotonic()

    def avoid_dc(self) -> None:
        self.no_dc_until = time.monotonic() + _NO_DC_SECONDS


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
