"""Converts botocore's requests to ours, and our responses to botocore's."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, TypeAlias, TypedDict
from urllib.parse import parse_qsl, quote, unquote, urlsplit

import urllib3
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.model import OperationModel
from urllib3._collections import HTTPHeaderDict

from .._config import Endpoint, parse_endpoints
from .._net.http import Request, Response
from .buffers import Body
from .settings import BotoClient, DeclinedError

_CONNECTION_HEADERS = ("content-length", "expect", "user-agent")  # our connection has its own
_EXTENSIONS = ("x-amz-rdma-", "x-amz-objstore-write-", "x-objstore-write-", "x-objstore-direct-")

Result: TypeAlias = tuple[AWSResponse, dict[str, Any]]  # with the parsed response


class RequestDict(TypedDict):
    """A request that botocore has serialized and not yet signed."""

    method: str
    url: str
    headers: dict[str, object]
    body: object
    context: dict[str, Any]


@dataclass
class Call:
    """The arguments of BaseClient._make_request, and the original method with them."""

    s3: BotoClient
    operation: OperationModel
    request: RequestDict
    send_with_botocore: Callable[[], Result]
    may_have_committed: bool = False  # we have failed, and our write may still take effect


def to_request(given: RequestDict, endpoint: Endpoint) -> Request:
    """Return the request without its object data. Raise DeclinedError if ours would differ."""
    url = urlsplit(given["url"])
    if parse_endpoints(f"{url.scheme}://{url.netloc}") != (endpoint,):
        raise DeclinedError("option", "RDMA does not support virtual-hosted addressing")
    path = unquote(url.path)
    pairs = parse_qsl(url.query, keep_blank_values=True)
    headers = {name.lower(): value for name, value in given["headers"].items()}
    plain = {
        name: value
        for name, value in headers.items()
        if isinstance(value, str) and value.isascii() and value.isprintable()
        if name != "host" and not name.startswith(_EXTENSIONS)
    }
    query = {name: value for name, value in pairs if quote(name) == name}
    if quote(path) != url.path or len(query) != len(pairs) or len(plain) != len(given["headers"]):
        raise DeclinedError("option", "a request has an unusual URL or header")
    for name in _CONNECTION_HEADERS:
        plain.pop(name, None)
    body = given["body"]
    return Request(given["method"], path, query, plain, body if isinstance(body, bytes) else b"")


def to_result(call: Call, response: Response, body: Body) -> Result:
    """Have botocore parse the response as it would have arrived without RDMA."""
    headers = HTTPHeaderDict()
    for name, value in response.header_lines():
        if not name.lower().startswith(_EXTENSIONS):
            headers.add(name, value)
    method, url = call.request["method"], call.request["url"]
    if method == "GET" and response.rdma_bytes is not None:
        headers["Content-Length"] = str(response.rdma_bytes)
    raw = urllib3.HTTPResponse(
        body,
        headers,
        response.status,
        preload_content=False,
        decode_content=False,
        request_method=method,
    )
    received = AWSResponse(url, response.status, headers, raw)  # type: ignore[arg-type]
    endpoint = copy.copy(call.s3._endpoint)
    endpoint.http_session = SimpleNamespace(send=lambda _: received)
    result: Result
    result, error = endpoint._do_get_response(
        AWSRequest(method, url).prepare(), call.operation, call.request["context"]
    )
    if error is not None:
        raise error
    endpoint._needs_retry(1, call.operation, call.request, result)  # it only adds to the metadata
    result[1]["ResponseMetadata"]["RetryAttempts"] = 0
    return result
