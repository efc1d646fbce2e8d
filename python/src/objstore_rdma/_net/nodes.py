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
from ..errors import RDMAUnavailableError, UnavailableError
from .features import Features

_NO_DC_SECONDS = 60
_ONLY_RC_ANSWERS = "the port answers only over RC; compare `dc_key` with OBJ_S3_RDMA_DC_KEY"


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
    cluster: str | None = None  # It is the stated ID or "", and None until the node has answered.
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
    """A node, reached by RDMA over a rail, or by HTTP alone.

    DC needs the same MTU and access key at both ends, and a node port that has DC. RC needs none of
    that, so a route uses RC from such a failure until DC passes a probe again.
    """

    node: Node = field(repr=False)
    rail: Rail | None
    backoff: Backoff = field(default_factory=Backoff)
    broken: bool = False  # RDMA was declined, or failed repeatedly
    dc_retest_at: float = math.inf  # finite while the route uses RC instead of DC
    dc_problem: RDMAUnavailableError | None = None  # why it does, unless that is only presumed
    retesting_dc: bool = False  # the running probe tests nothing else
    suspended: bool = False  # until a probe succeeds
    retest_at: float = 0
    probe_failed_at: float = -math.inf
    probe_error: Exception | None = None  # of the last probe that had no result
    probe_error_at: float = -math.inf

    def uses_dc(self) -> bool:
        if self.rail is None or not self.rail.has_dc:
            return False
        lacks_probes = self.node.features is not None and not self.node.has_probes
        if lacks_probes and self.dc_retest_at <= time.monotonic():
            self.resume_dc()  # the next transfer is the test
        return self.dc_retest_at == math.inf

    def avoid_dc(self, error: RDMAUnavailableError) -> None:
        assert self.rail is not None
        cause = _ONLY_RC_ANSWERS if error.reason == "no_answer" else error
        message = f"{self.rail.name} to {self.node}: {cause}"
        self.dc_problem = RDMAUnavailableError(message, f"dc_{error.reason}")
        self.postpone_dc()

    def postpone_dc(self) -> None:
        self.dc_retest_at = time.monotonic() + _NO_DC_SECONDS

    def resume_dc(self) -> None:
        self.dc_problem, self.dc_retest_at = None, math.inf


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
