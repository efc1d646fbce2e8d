"""Identifies the store behind s3fs's endpoint, and fails s3fs's own requests over."""

from __future__ import annotations

import asyncio
import errno
import math
import os
import random
import time
import warnings
import weakref
from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from botocore import exceptions
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.model import OperationModel

from .. import _environment
from .._config import Endpoint, parse_endpoints, possible_store
from .._net import clusters
from .._net.features import Features
from .._net.probe import PROBES
from ..errors import FallbackWarning

if TYPE_CHECKING:
    from aiobotocore.client import AioBaseClient

_PROXY_STATUSES = (408, 429, 500, 502, 503, 504)  # a proxy sends these without asking the store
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
    `_net.clusters` has the rules that keep those requests in one cluster.
    """

    def __init__(self, url: str, *, explicit: bool, virtual: bool) -> None:
        self.is_objstore: bool | None = None
        self.endpoints: tuple[Endpoint, ...] = ()
        self._listed: tuple[Endpoint, ...] = ()
        self._current = 0
        self._answered_at = -math.inf
        self._clusters: dict[Endpoint, str] = {}  # It has the stated ID of each that has answered.
        self._is_mixed = False  # Two of those IDs differ.
        self._url_due_at = math.inf  # If the URL is not in the list, it is asked again then.
        own = self._own = possible_store(url)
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
            answer = await self._probe(s3, own)
            self._url_due_at = time.monotonic() + clusters.URL_INTERVAL_SECONDS
            if answer is False:
                self.is_objstore = False
                return
            if answer is None:
                message = f"{own} does not answer, so s3:// paths use OBJSTORE_ENDPOINTS"
                warnings.warn(message, FallbackWarning, stacklevel=1)
        answers = await self._probe_all(s3, listed)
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

    async def require_one_cluster(self, s3: AioBaseClient) -> None:
        """Raise ClusterMismatchError if the endpoints still lead to different clusters."""
        assert self._own is not None
        if self._is_mixed:
            await self._probe_all(s3, tuple(self._clusters))
        elif self._url_due_at <= time.monotonic():
            self._url_due_at = time.monotonic() + clusters.URL_INTERVAL_SECONDS
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._probe(s3, self._own), clusters.SURVEY_SECONDS)
        self._check()

    def _check(self) -> None:
        if self._is_mixed:
            clusters.require_one_cluster(self._clusters.items())

    def attach(self, s3: AioBaseClient) -> None:
        """Route a client's requests. A repeated call has no effect."""
        client = weakref.proxy(s3)

        # Unlike a partial, a function names this package, so it is not taken for the program's.
        async def address(request: AWSRequest, **_: object) -> None:
            await self._address(client, request)

        s3.meta.events.register_first("request-created.s3", address, "objstore-address")
        s3.meta.events.register_first("needs-retry.s3", self._observe, "objstore-observe")

    async def _address(self, s3: AioBaseClient, request: AWSRequest) -> None:
        used = self._current
        # This ends within one round, because some node has answered the survey.
        while (node := self.endpoints[used]) not in self._clusters:
            await self._probe(s3, node)
            if node not in self._clusters:
                used = self._current = (used + 1) % len(self.endpoints)
        self._check()
        url = urlsplit(request.url or "")
        request.url = str(node) + (request.url or "").removeprefix(f"{url.scheme}://{url.netloc}")
        request.context["objstore_node"] = used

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

    async def _probe(self, s3: AioBaseClient, node: Endpoint) -> bool | None:
        """Ask with the client's TLS and proxy settings, but without credentials."""
        # After a mismatch, a kept connection may lead to an address that the name has lost.
        headers = {"Connection": "close"} if self._is_mixed else {}
        for probe in PROBES:
            request = AWSRequest(probe.method, f"{node}{probe.path}", headers).prepare()
            try:
                response = await s3._endpoint.http_session.send(request)
            except (exceptions.ConnectionError, exceptions.HTTPClientError):
                return None
            if features := Features.of(response.status_code, response.headers):
                self._record(node, features.cluster)
            if (answer := identify(response.status_code, response.headers)) is not False:
                return answer
        return False

    async def _probe_all(
        self, s3: AioBaseClient, nodes: tuple[Endpoint, ...]
    ) -> dict[Endpoint, bool]:
        answers: dict[Endpoint, bool] = {}

        async def probe(node: Endpoint) -> None:
            if (answer := await self._probe(s3, node)) is not None:
                answers[node] = answer

        pending = {asyncio.create_task(probe(node)) for node in nodes}
        try:
            while pending and not answers:
                _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            if pending:
                await asyncio.wait(pending, timeout=clusters.SURVEY_SECONDS)
        finally:
            for task in pending:
                task.cancel()
        return answers

    def _record(self, node: Endpoint, cluster: str) -> None:
        self._clusters[node] = cluster
        self._is_mixed = len(set(self._clusters.values()) - {""}) > 1
