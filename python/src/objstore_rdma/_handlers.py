"""Finds the event handlers that a program has given a client of botocore or aiobotocore.

Such a handler may change, sign, answer or count requests, so we must not send one behind its back.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product

from botocore.hooks import BaseEventHooks

CALL_EVENTS = ("provide-client-params", "before-parameter-build", "before-call", "after-call")
ATTEMPT_EVENTS = (
    *("request-created", "choose-signer", "before-sign"),
    *("before-send", "response-received", "needs-retry"),
)
_LIBRARIES = ("botocore.", "aiobotocore.", "s3transfer.", "objstore_rdma.")


def handled_event(
    hooks: BaseEventHooks, events: Iterable[str], operations: Iterable[str]
) -> str | None:
    """Return the first of the events that the program handles for one of these S3 operations."""
    registered = vars(hooks)["_emitter"]._handlers
    for event, operation in product(events, operations):
        if not all(map(_is_built_in, registered.prefix_search(f"{event}.s3.{operation}"))):
            return event
    return None


def _is_built_in(handler: object) -> bool:
    module = str(getattr(handler, "__module__", ""))
    # botocore has these too, but registers them only on request.
    if module == "botocore.monitoring" or getattr(handler, "__name__", "") == "disable_signing":
        return False
    return module.startswith(_LIBRARIES)
