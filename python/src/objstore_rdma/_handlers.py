"""Finds what a program has changed in a client of botocore or aiobotocore.

We take a request over only if we would send it in the same way. An event handler may change, sign,
answer or count requests, so we must not send one behind its back.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product
from typing import Any

from botocore.hooks import BaseEventHooks

from ._config import Endpoint

CALL_EVENTS = ("provide-client-params", "before-parameter-build", "before-call", "after-call")
ATTEMPT_EVENTS = (
    *("request-created", "choose-signer", "before-sign"),
    *("before-send", "response-received", "needs-retry"),
)
_LIBRARIES = ("botocore.", "aiobotocore.", "s3transfer.", "objstore_rdma.")


def unsupported_setting(s3: Any, node: Endpoint) -> str | None:  # noqa: ANN401 - it has no stubs
    """Name a setting with which the client would reach the node in another way than we do."""
    config, http = s3.meta.config, s3._endpoint.http_session
    found = {
        "the option signature_version": config.signature_version not in ("s3v4", "v4"),
        "the option payload_signing_enabled": (config.s3 or {}).get("payload_signing_enabled"),
        f"the HTTP proxy for {node} (see no_proxy)": http._proxy_config.proxy_url_for(str(node)),
        "the option client_cert": node.tls and config.client_cert,
        "verify=False": node.tls and not http._verify,
    }
    return next((name for name, is_set in found.items() if is_set), None)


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
