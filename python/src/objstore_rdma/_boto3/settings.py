"""Reads a botocore client's settings, and declines a client that we cannot imitate."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from botocore.httpsession import URLLib3Session, get_cert_path

from .._config import Endpoint
from .._handlers import ATTEMPT_EVENTS, handled_event
from .._net.write_id import MAX_TIMEOUT_SECONDS

BotoClient: TypeAlias = Any  # botocore.client.BaseClient, whose stubs lack the private attributes

_MIN_TIMEOUT_SECONDS = 10


class DeclinedError(Exception):
    """botocore must send this request. Statistics count its bytes under `reason`.

    A message is logged. It has no secret, and is empty if users have nothing to fix.
    """

    def __init__(self, reason: str, message: str = "") -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True)
class Settings:
    """Requests with equal settings share a Client, even if each has a session of its own."""

    region: str
    ca_bundle: str | None
    timeout: int
    keys: tuple[str, str, str] = field(repr=False)

    @classmethod
    def of(
        cls, s3: BotoClient, nodes: Sequence[Endpoint], operation: str, signing: Mapping[str, str]
    ) -> Settings:
        """`signing` is what botocore has chosen for this request. Raise DeclinedError."""
        config, http = s3.meta.config, s3._endpoint.http_session
        check_handlers(s3, operation, ATTEMPT_EVENTS)  # botocore still emits those of the call
        for node in nodes:
            _check_connection(http, node)
        credentials = s3._request_signer._credentials
        if config.signature_version not in ("s3v4", "v4") or credentials is None:
            raise DeclinedError("option", "RDMA needs credentials and Signature Version 4")
        if (config.s3 or {}).get("payload_signing_enabled"):
            raise _unsupported("payload_signing_enabled")
        seconds = config.read_timeout or MAX_TIMEOUT_SECONDS
        if seconds < _MIN_TIMEOUT_SECONDS:
            raise _unsupported(f"a read_timeout below {_MIN_TIMEOUT_SECONDS} s")
        keys = credentials.get_frozen_credentials()  # botocore renews them here
        return cls(
            signing.get("region") or s3.meta.region_name,
            str(get_cert_path(http._verify)) if any(node.tls for node in nodes) else None,
            int(min(seconds, MAX_TIMEOUT_SECONDS)),
            (keys.access_key, keys.secret_key, keys.token),
        )


def _unsupported(option: str) -> DeclinedError:
    return DeclinedError("option", f"RDMA does not support {option}")


def _check_connection(http: Any, endpoint: Endpoint) -> None:  # noqa: ANN401 - as BotoClient
    if type(http) is not URLLib3Session or "send" in vars(http):
        raise _unsupported("a replaced HTTP session")
    session = vars(http)
    if session["_proxy_config"].proxy_url_for(str(endpoint)):
        raise _unsupported(f"the HTTP proxy for {endpoint} (see no_proxy)")
    if endpoint.tls and session["_cert_file"]:
        raise _unsupported("client_cert")
    if endpoint.tls and not session["_verify"]:
        raise _unsupported("verify=False")


def check_handlers(s3: BotoClient, operation: str, events: Iterable[str]) -> None:
    if event := handled_event(s3.meta.events, events, [operation]):
        raise DeclinedError("handler", f"the program has a handler for {event}")
