"""Decides whether memory is registered with relaxed PCIe ordering.

Relaxed ordering is much faster on some hosts, but it lets the adapter's writes pass each other, so
something must prove that all of them are in memory. Over RC that is the receive completion. Over DC
it is the server's closing READ, which other stores may lack.

A DC read into relaxed memory succeeds only if its request required the closing READ and its
response confirmed it. Safety therefore never depends on what the client remembers of a node, whose
address may lead elsewhere by now. The state here only avoids repeated requests.
"""

from __future__ import annotations

import time

_STRICT_SECONDS = 60


class Ordering:
    """Is strict from a response without the confirmation until one with it, a minute later."""

    def __init__(self, *, strict: bool) -> None:
        self._off = strict
        self._lacking_at: float | None = None

    @property
    def relaxed(self) -> bool:
        return not self._off and self._lacking_at is None

    def observe(self, *, closing_read: bool) -> None:
        """Record whether a node has the closing READ."""
        now, lacking_at = time.monotonic(), self._lacking_at
        if not closing_read:
            self._lacking_at = now
        elif lacking_at is not None and now - lacking_at >= _STRICT_SECONDS:
            self._lacking_at = None
