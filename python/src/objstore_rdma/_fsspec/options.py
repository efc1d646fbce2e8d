"""Translates s3fs's settings for the Client. What it cannot translate, it never drops."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from botocore.handlers import sse_md5, validate_ascii_metadata
from botocore.httpsession import get_cert_path
from botocore.serialize import create_serializer

from .._config import Endpoint
from .._encryption import CUSTOMER_KEY_HEADER, Encryption
from .._handlers import ATTEMPT_EVENTS, CALL_EVENTS, handled_event, unsupported_setting

if TYPE_CHECKING:
    from aiobotocore.client import AioBaseClient

_EVENTS = CALL_EVENTS + ATTEMPT_EVENTS
_MULTIPART = ("CreateMultipartUpload", "UploadPart", "CompleteMultipartUpload")
_SSE = "x-amz-server-side-encryption"
_CUSTOMER_KEY = {"SSECustomerAlgorithm", "SSECustomerKey", "SSECustomerKeyMD5"}
# The parameters of PutObject that HeadObject returns.
ATTRIBUTES = {
    *("CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage", "ContentType"),
    *("Expires", "Metadata", "StorageClass", "WebsiteRedirectLocation"),
    *("ObjectLockLegalHoldStatus", "ObjectLockMode", "ObjectLockRetainUntilDate"),
    *("BucketKeyEnabled", "SSEKMSKeyId", "ServerSideEncryption"),
}
_PARAMETERS = {
    "GetObject": _CUSTOMER_KEY,
    "PutObject": _CUSTOMER_KEY | ATTRIBUTES | {"ACL", "SSEKMSEncryptionContext", "Tagging"},
}
# Settings that are translated, or that only tune botocore's own connections.
_CONFIG = {
    *("connect_timeout", "read_timeout", "retries", "max_pool_connections", "tcp_keepalive"),
    *("user_agent", "user_agent_appid", "user_agent_extra", "parameter_validation"),
    *("request_checksum_calculation", "response_checksum_validation"),
    *("region_name", "signature_version", "s3", "proxies"),
}


class UnsupportedError(Exception):
    """Only s3fs can honour an option. The message names it, and has no secret."""


def check_connection(s3: AioBaseClient, given: Mapping[str, object], node: Endpoint) -> str | None:
    """Check that a Client would connect as s3fs does, and return its CA bundle."""
    if unknown := sorted(set(given) - _CONFIG):
        raise UnsupportedError(f"the option {unknown[0]}")
    if (s3.meta.config.s3 or {}).get("addressing_style") == "virtual":
        raise UnsupportedError("addressing_style=virtual")
    if setting := unsupported_setting(s3, node):
        raise UnsupportedError(setting)
    return str(get_cert_path(s3._endpoint.http_session._verify)) if node.tls else None


def translate(
    s3: AioBaseClient, operation: str, options: Mapping[str, object]
) -> tuple[dict[str, str], Encryption | None]:
    """Return the object headers and the encryption that botocore would send for these options."""
    operations = ("HeadObject",) if operation == "GetObject" else _MULTIPART
    if event := handled_event(s3.meta.events, _EVENTS, (operation, *operations)):
        raise UnsupportedError(f"the program's handler for {event}")
    model = s3.meta.service_model.operation_model(operation)
    # Like s3fs, ignore what is no parameter of this operation.
    given = {name: value for name, value in options.items() if name in model.input_shape.members}
    if unknown := sorted(set(given) - _PARAMETERS[operation]):
        raise UnsupportedError(f"the option {unknown[0]}")
    if not given:
        return {}, None
    given.update(Bucket="bucket", Key="key")
    sse_md5(given)
    validate_ascii_metadata(given)
    request = create_serializer("rest-xml").serialize_to_request(given, model)
    headers = {name.lower(): str(value) for name, value in request["headers"].items()}
    create = {name: headers.pop(name) for name in list(headers) if name.startswith(_SSE)}
    access = create if CUSTOMER_KEY_HEADER in create else {}
    return headers, Encryption("from s3fs", create, access) if create else None
