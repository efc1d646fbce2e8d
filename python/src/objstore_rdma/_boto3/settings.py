"""Reads a botocore client's settings, and declines a client that we cannot imitate."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from types import FunctionType
from typing import Any, TypeAlias

from botocore import httpsession
from botocore.httpsession import URLLib3Session, get_cert_path

from .._config import Endpoint
from .._handlers import ATTEMPT_EVENTS, handled_event, unsupported_setting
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
        # A test that mocks `send` expects no request to leave the process.
        if type(http) is not URLLib3Session or not _is_botocores(http.send):
            raise _unsupported("a replaced HTTP session")
        for node in nodes:
            if setting := unsupported_setting(s3, node):
                raise _unsupported(setting)
        if (credentials := s3._request_signer._credentials) is None:
            raise _unsupported("anonymous requests")
        seconds = config.read_timeout or MAX_TIMEOUT_SECONDS
        if seconds < _MIN_TIMEOUT_SECONDS:
            raise _unsupported(f"a read_timeout below {_MIN_TIMEOUT_SECONDS} s")
        keys = credentials.get_frozen_credentials()  # botocore renews them here
        return cls(
            signing.get("region") or s3.meta.region_name,
            str(get_cert_path(vars(http)["_verify"])) if any(node.tls for node in nodes) else None,
            int(min(seconds, MAX_TIMEOUT_SECONDS)),
            (keys.access_key, keys.secret_key, keys.token),
        )


def _unsupported(option: str) -> DeclinedError:
    return DeclinedError("option", f"RDMA does not support {option}")


def _is_botocores(method: object) -> bool:
    """`functools.wraps` copies a function's name and module, but not its globals."""
    function = getattr(method, "__func__", None)
    return isinstance(function, FunctionType) and function.__globals__ is vars(httpsession)


def check_handlers(s3: BotoClient, operation: str, events: Iterable[str]) -> None:
    if event := handled_event(s3.meta.events, events, [operation]):
        raise DeclinedError("handler", f"the program has a handler for {event}")
