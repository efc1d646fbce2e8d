"""When to try something that has failed again."""

from __future__ import annotations

import math
import random
import time
from dataclasses import dataclass

_MAX_SECONDS = 300


def jittered(seconds: float) -> float:
    """Lengthen a delay at random. Ranks share a seed, so this does not use it."""
    return seconds * random.SystemRandom().uniform(1, 1.5)


@dataclass
class Backoff:
    """The delay doubles with each failure, and is at least five times what the failure took.

    A hung node is thus tried much less often than one that refuses connections.
    """

    failures: int = 0
    delay: float = 0
    until: float = 0
    failed_at: float = -math.inf

    def fail(self, began: float, minimum: float = 1) -> None:
        now = time.monotonic()
        if began >= self.failed_at:  # concurrent attempts count once
            self.failures += 1
            self.failed_at = now
            self.delay = min(max(minimum, 2 * self.delay, 5 * (now - began)), _MAX_SECONDS)
            self.until = now + jittered(self.delay)

    def take_turn(self, now: float) -> None:
        """Start the next delay if this one is over, so that one attempt finds out for all."""
        if self.failures and self.until <= now:
            self.until = now + self.delay
