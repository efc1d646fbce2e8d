"""Identifies the store behind s3fs's endpoint, and fails s3fs's own requests over."""

from __future__ import annotations

import asyncio
import errno
import math
import os
import random
import time
import warnings
from collections.abc import Mapping
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from botocore import exceptions
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.model import OperationModel

from .. import _environment
from .._config import Endpoint, parse_endpoints, possible_store
from .._net.features import Features
from .._net.probe import PROBES
from ..errors import FallbackWarning

if TYPE_CHECKING:
    from aiobotocore.client import AioBaseClient

_PROXY_STATUSES = (408, 429, 500, 502, 503, 504)  # a proxy sends these without asking the store
_STRAGGLER_SECONDS = 1
_FRESH_SECONDS = 1


def identify(status: int, headers: Mapping[str, str]) -> bool | None:
    """Report whether a response comes from objstore. None means that it does not tell."""
    if (features := Features.of(status, headers)) and features.is_objstore:
        return True
    return None if status in _PROXY_STATUSES else False


class Nodes:
    """The endpoints of one file system. Only its event loop changes them.

    s3fs knows one URL, so `ls` would fail with that node although the data is still readable. This
    class therefore readdresses each of botocore's attempts before it is signed. Once the store is
    identified, `endpoints` is final, and both listings and data use exactly that list.
    """

    def __init__(self, url: str, *, explicit: bool, virtual: bool) -> None:
        self.is_objstore: bool | None = None
        self.endpoints: tuple[Endpoint, ...] = ()
        self._listed: tuple[Endpoint, ...] = ()
        self._current = 0
        self._answered_at = -math.inf
        own = possible_store(url)
        if own is None:
            self.is_objstore = False
            if not explicit and _environment.endpoints():
                message = (
                    "s3:// paths ignore OBJSTORE_ENDPOINTS; set AWS_ENDPOINT_URL to a node too"
                )
                warnings.warn(message, FallbackWarning, stacklevel=1)
            return
        self.endpoints = (own,)
        if not virtual and (names := _environment.endpoints()):  # a virtual host names a bucket
            listed = parse_endpoints(names)
            default = os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL")
            if own in listed or (not explicit and own == possible_store(default or "")):
                self._listed = tuple(node for node in listed if node.tls or not own.tls)

    @property
    def is_listed(self) -> bool:
        """Whether OBJSTORE_ENDPOINTS applies to this file system."""
        return bool(self._listed) and self.is_objstore is not False

    @property
    def needs_check(self) -> bool:
        """Whether the current node may have hung unnoticed, and another could take its place."""
        return len(self.endpoints) > 1 and time.monotonic() > self._answered_at + _FRESH_SECONDS

    async def survey(self, s3: AioBaseClient) -> None:
        """Ask all endpoints what they are. If none answers, the store stays unknown."""
        own, listed = self.endpoints[0], self._listed
        if own not in listed:
            answer = await _probe(s3, own)
            if answer is False:
                self.is_objstore = False
                return
            if answer is None:
                message = f"{own} does not answer, so s3:// paths use OBJSTORE_ENDPOINTS"
                warnings.warn(message, FallbackWarning, stacklevel=1)
        answers = await _probe_all(s3, listed)
        alive = [node for node in answers if answers[node]]
        others = [node for node in answers if not answers[node]]
        if own in others and not alive:
            self.is_objstore = False
        elif others:
            raise ValueError(f"{others[0]} is not objstore; remove it from OBJSTORE_ENDPOINTS")
        elif alive:
            self.is_objstore, self.endpoints = True, listed
            self._current = listed.index(random.SystemRandom().choice(alive))
        else:
            raise ConnectionError("no node answers; check OBJSTORE_ENDPOINTS and the CA bundle")

    def attach(self, s3: AioBaseClient) -> None:
        """Route a client's requests. A repeated call has no effect."""
        s3.meta.events.register_first("request-created.s3", self._address, "objstore-address")
        s3.meta.events.register_first("needs-retry.s3", self._observe, "objstore-observe")

    def _address(self, request: AWSRequest, **_: object) -> None:
        url, node = urlsplit(request.url or ""), self.endpoints[self._current]
        request.url = str(node) + (request.url or "").removeprefix(f"{url.scheme}://{url.netloc}")
        request.context["objstore_node"] = self._current

    def _observe(
        self,
        response: tuple[AWSResponse, object] | None,
        caught_exception: Exception | None,
        operation: OperationModel,
        attempts: int,
        request_dict: Mapping[str, Mapping[str, int]],
        **_: object,
    ) -> int | None:
        """Return the pause before a retry, or None to let botocore decide."""
        used = request_dict["context"]["objstore_node"]
        status = response[0].status_code if response else None
        if status is not None and status not in _PROXY_STATUSES:
            self._answered_at = time.monotonic()
            return None
        if used == self._current:  # concurrent failures count once
            self._current = (used + 1) % len(self.endpoints)
        timed_out = isinstance(caught_exception, exceptions.ReadTimeoutError)
        writes = operation.http["method"] not in ("GET", "HEAD")
        if writes and (timed_out or status == HTTPStatus.GATEWAY_TIMEOUT):
            # After a successful retry, this attempt could still undo a later write.
            raise OSError(
                errno.EIO,
                f"{operation.name} timed out at {self.endpoints[used]}, and may still take effect",
            ) from caught_exception
        return 0 if status is None and attempts < len(self.endpoints) else None


async def _probe(s3: AioBaseClient, node: Endpoint) -> bool | None:
    """Ask with the client's TLS and proxy settings, but without credentials."""
    for probe in PROBES:
        request = AWSRequest(probe.method, f"{node}{probe.path}").prepare()
        try:
            response = await s3._endpoint.http_session.send(request)
        except (exceptions.ConnectionError, exceptions.HTTPClientError):
            return None
        if (answer := identify(response.status_code, response.headers)) is not False:
            return answer
    return False


async def _probe_all(s3: AioBaseClient, nodes: tuple[Endpoint, ...]) -> dict[Endpoint, bool]:
    answers: dict[Endpoint, bool] = {}

    async def probe(node: Endpoint) -> None:
        if (answer := await _probe(s3, node)) is not None:
            answers[node] = answer

    pending = {asyncio.create_task(probe(node)) for node in nodes}
    try:
        while pending and not answers:
            _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        if pending:
            await asyncio.wait(pending, timeout=_STRAGGLER_SECONDS)
    finally:
        for task in pending:
            task.cancel()
    return answers
