"""Decides whether we or botocore send a request, and tells users why botocore did."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from urllib.parse import urlsplit

from botocore.exceptions import ConnectionClosedError, UnseekableStreamError

from .. import _environment
from .._handlers import CALL_EVENTS
from .._net.http import Request
from .._net.transport import Transport
from .._stats import body_size, count_library_bytes
from .._threads import handover, log_handlers
from . import managed, operations
from .managed import Transfer
from .messages import Call, Result, to_request
from .settings import DeclinedError, Settings, check_handlers
from .stores import Store, store_at
from .upload_body import ManagedBody, ProgramBody

_UPLOADS = ("PutObject", "UploadPart")
_DATA_OPERATIONS = ("GetObject", *_UPLOADS)

_logged: set[str] = set()  # reasons


def send(call: Call) -> Result:
    transfer = managed.take_current()
    result = _send(call, transfer)
    if transfer is not None and call.operation.name == "HeadObject":
        with suppress(Exception):  # the parts report why they use HTTP
            _enlarge_parts(call, transfer, result[1]["ContentLength"])
    return result


def _send(call: Call, transfer: Transfer | None) -> Result:
    name, reason = call.operation.name, ""
    if transfer is not None or name in _DATA_OPERATIONS:
        try:
            store = _find_store(call, transfer)
            operation = _choose(call, transfer, fails_over=len(store.nodes()) > 1)
            request = to_request(call.request, store.endpoint)
            with handover.holding(store.connect(_settings(call, store, name))) as transport:
                return operation(transport, request)
        except UnseekableStreamError:
            raise  # botocore would send only the rest of the body.
        except DeclinedError as error:
            reason = error.reason
            _log_once(reason, str(error))
        except Exception as error:  # noqa: BLE001 - if it is the request's fault, botocore says so
            reason = "failed"
            _log_once(reason, f"{type(error).__name__}: {error}")
    if call.may_have_committed:
        _raise_unless_retried(call)
    response, parsed = call.send_with_botocore()
    if known := store_at(call.s3.meta.endpoint_url):
        known.observe(response.status_code, response.headers)
    if name in _DATA_OPERATIONS and response.status_code < HTTPStatus.MULTIPLE_CHOICES:
        size = parsed.get("ContentLength", 0) if name == "GetObject" else _upload_size(call)
        count_library_bytes(reason, size)
    return response, parsed


def _raise_unless_retried(call: Call) -> None:
    """Treat our PutObject as botocore's first attempt, whose answer was lost.

    botocore has no write ID, so its repetition may replace a newer object. Whether to take that
    risk is up to the program's retry settings.
    """
    error = ConnectionClosedError(endpoint_url=call.request["url"])
    if not call.s3._endpoint._needs_retry(1, call.operation, call.request, None, error):
        event = f"after-call-error.s3.{call.operation.name}"
        call.s3.meta.events.emit(event, exception=error, context=call.request["context"])
        raise error


def _find_store(call: Call, transfer: Transfer | None) -> Store:
    mode, url = _environment.rdma_mode(), call.s3.meta.endpoint_url
    if mode == "off":
        raise DeclinedError("off")
    if handover.level() or (transfer is not None and transfer.stays_plain):
        raise DeclinedError("call")  # a finalizer may have interrupted the holder of our locks
    store = store_at(url)
    if store is None or store.is_objstore is False:
        message = f"{urlsplit(url).hostname} is not objstore" if mode == "require" else ""
        raise DeclinedError("unsupported", message)
    if transfer is not None and transfer.config.max_bandwidth is not None:
        raise DeclinedError("option", "RDMA does not support max_bandwidth")
    return store


def _settings(call: Call, store: Store, operation: str) -> Settings:
    signing = call.request["context"].get("signing", {})
    return Settings.of(call.s3, store.nodes(), operation, signing)


def _enlarge_parts(head: Call, transfer: Transfer, size: int) -> None:
    """Give a download larger parts, if RDMA will carry them and no handler would notice."""
    if part := transfer.larger_part(size):
        store = _find_store(head, transfer)
        to_request(head.request, store.endpoint)
        check_handlers(head.s3, "GetObject", CALL_EVENTS)
        with handover.holding(store.connect(_settings(head, store, "GetObject"))):
            transfer.config.multipart_chunksize = part


def _choose(
    call: Call, transfer: Transfer | None, *, fails_over: bool
) -> Callable[[Transport, Request], Result]:
    """Return how to send the request, or raise DeclinedError.

    botocore knows one node. If we know more, we send all requests of a managed transfer, so that it
    survives the loss of that node. Otherwise we send only those that RDMA makes faster.
    """
    name = call.operation.name
    operation: Callable[[Transport, Request], Result]
    if name == "GetObject":
        size = operations.response_size(call, transfer)
        if size is None:
            raise DeclinedError("call")
        if transfer is None:
            operation = partial(operations.get_range, call, size)
        else:
            operation = partial(operations.get_part, call, size, transfer)
    elif name in _UPLOADS:
        body = ManagedBody(call.request["body"]) if transfer else ProgramBody(call.request)
        size = body.size
        operation = partial(operations.put, call, body)
    else:
        size = 0
        operation = partial(operations.send_document, call)
    if size < operations.MIN_RDMA_BYTES and not (fails_over and transfer is not None):
        raise DeclinedError("small")
    return operation


def _upload_size(call: Call) -> int:
    framed = call.request["headers"].get("X-Amz-Decoded-Content-Length")
    return int(str(framed)) if framed else body_size(call.request["body"])


def _log_once(reason: str, message: str) -> None:
    """Log, and do not warn: a program may have turned warnings into errors."""
    if message and reason not in _logged:
        _logged.add(reason)
        log_handlers.log(logging.WARNING, "boto3 uses HTTP: %s", message)
