"""Makes a PutObject or DeleteObject safe to repeat."""

from __future__ import annotations

import secrets

from .features import Features

ID_HEADER = "x-amz-objstore-write-id"
_DEADLINE_HEADER = "x-amz-objstore-write-deadline"
# With these codes a node may be refusing the ID, and not the write.
REFUSAL_CODES = ("WriteDeadlineExceeded", "InvalidWriteDeadline", "NotImplemented")

_MIN_LIFETIME_SECONDS = 5 * 60
_MAX_LIFETIME_SECONDS = 12 * 60  # nodes allow 15 minutes, and their clocks differ
_TIMEOUTS_PER_LIFETIME = 5  # a request may wait for four hung nodes
# With a longer timeout, the ID could expire during one hung attempt and the retries after it.
MAX_TIMEOUT_SECONDS = 5 * 60


class NoWriteIDError(Exception):
    """The write cannot use an ID. No attempt can take effect, so it may be made in another way."""


class WriteID:
    """The identity of one write, through all its attempts and transports.

    A node that did not answer may still commit a write, even after its retry and a later write have
    succeeded. The cluster applies an ID at most once, and never after its deadline. So once an
    attempt's outcome is unknown, the write goes on only with the same ID and deadline. Only an
    outcome that the cluster records under the ID settles it: a success, or a failed precondition.
    After another refusal, the earlier attempt may yet be accepted.
    """

    def __init__(self, timeout: int) -> None:
        wanted = _TIMEOUTS_PER_LIFETIME * timeout
        self._lifetime = min(max(wanted, _MIN_LIFETIME_SECONDS), _MAX_LIFETIME_SECONDS)
        self._deadline: int | None = None
        self.value = secrets.token_hex(16)
        self.outcome_unknown = False

    def headers(self, node: Features) -> dict[str, str] | None:
        """Return an attempt's headers, or None for an unfit node. The first sets the deadline."""
        if not node.has_write_ids:
            return None
        if self._deadline is None:
            if (now := node.now()) is None:
                return None
            self._deadline = now + self._lifetime
        return {ID_HEADER: self.value, _DEADLINE_HEADER: str(self._deadline)}
