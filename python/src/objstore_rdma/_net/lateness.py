"""Steers calls with a deadline away from nodes and rails that have missed one."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field

_SIMILAR = 2  # waits within this factor say something about each other
_MIN_PAUSE_SECONDS = 1
_MAX_PAUSE_SECONDS = 60
_NODES_TO_BLAME_RAIL = 2


@dataclass
class _Miss:
    waited: float
    pause: float
    until: float
    nodes: set[Hashable] = field(default_factory=set)


class Lateness:
    """Remembers how long each node and rail has left a request unanswered.

    A call that gives up after 0.2 s cannot tell a hung node from a deadline that is too short. If
    it blamed the node, one impatient caller would mark them all as failed. If it did not, calls
    would keep meeting a hung node, because none waits for `timeout`. So a miss says only that the
    node needs more than 0.2 s. Requests with about that much time left prefer other nodes, and
    other requests ignore it. After each pause one request tries again. Any answer erases the miss.

    A node has one record for RDMA and one for HTTP, because its adapter can hang alone. The router
    holds its lock during all calls.
    """

    def __init__(self) -> None:
        self._misses: dict[Hashable, _Miss] = {}

    def missed(self, node: Hashable, rail: Hashable, waited: float, now: float) -> None:
        for key in _keys(node, rail):
            miss = self._misses.get(key)
            if miss is None or waited > _SIMILAR * miss.waited:
                pause = min(max(5 * waited, _MIN_PAUSE_SECONDS), _MAX_PAUSE_SECONDS)
                miss = self._misses[key] = _Miss(waited, pause, now + pause)
            miss.waited = max(miss.waited, waited)
            miss.nodes.add(node)

    def answered(self, node: Hashable, rail: Hashable) -> None:
        for key in _keys(node, rail):
            self._misses.pop(key, None)

    def cost(self, node: Hashable, rail: Hashable, remaining: float, now: float) -> int:
        """Return how many of the two a request with `remaining` seconds should avoid."""
        if not self._misses:
            return 0
        return sum(now < miss.until for miss in self._relevant(node, rail, remaining))

    def take_turn(self, node: Hashable, rail: Hashable, remaining: float, now: float) -> None:
        """Start the next pause, if this request is the one that tries again."""
        for miss in self._relevant(node, rail, remaining):
            if miss.until <= now and miss.waited <= _SIMILAR * remaining:
                miss.pause = min(2 * miss.pause, _MAX_PAUSE_SECONDS)
                miss.until = now + miss.pause

    def _relevant(self, node: Hashable, rail: Hashable, remaining: float) -> Iterator[_Miss]:
        for key in _keys(node, rail):
            miss, needed = self._misses.get(key), _NODES_TO_BLAME_RAIL if key is rail else 1
            if miss and len(miss.nodes) >= needed and remaining <= _SIMILAR * miss.waited:
                yield miss


def _keys(node: Hashable, rail: Hashable) -> list[Hashable]:
    return [(node, "http")] if rail is None else [(node, "rdma"), rail]
