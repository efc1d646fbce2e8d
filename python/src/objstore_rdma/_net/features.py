"""What a response reveals about its sender."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import mktime_tz, parsedate_tz

_HEADER = "x-objstore-features"
_MAX_CLUSTER_CHARACTERS = 64
_PROXY_STATUSES = (408, 429, 502, 503, 504)


@dataclass(frozen=True)
class Features:
    """Whether a node is objstore, what it supports, and its clock.

    Another store would take a PutObject with a token for an empty object, and would ignore a write
    ID. An address can pass to such a store, or a TCP load balancer can lead to one. So only a
    response on the same connection permits these requests. What is remembered of a node merely
    saves attempts.
    """

    is_objstore: bool
    names: frozenset[str]
    date: str
    received_at: float  # monotonic
    cluster: str  # Only the answer to a health check has this ID, and not in release 0.6.

    @classmethod
    def of(cls, status: int, headers: Mapping[str, str]) -> Features | None:
        """Return None for an error that a proxy may have made, which says nothing of the store."""
        is_objstore = _HEADER in headers or headers.get("server") == "objstore"
        if not is_objstore and status in _PROXY_STATUSES:
            return None
        names = frozenset(headers.get(_HEADER, "").replace(",", " ").split())
        cluster = headers.get("x-objstore-cluster", "")[:_MAX_CLUSTER_CHARACTERS]
        return cls(is_objstore, names, headers.get("date", ""), time.monotonic(), cluster)

    @property
    def has_write_ids(self) -> bool:
        return "write-id" in self.names

    @property
    def has_probes(self) -> bool:
        return "rdma-probe" in self.names

    def now(self) -> int | None:
        """Return the node's Unix time, if it sent one. This host's wall clock has no part in it."""
        try:
            date = parsedate_tz(self.date)
            return mktime_tz(date) + int(time.monotonic() - self.received_at) if date else None
        except (ValueError, OverflowError, IndexError):
            return None
