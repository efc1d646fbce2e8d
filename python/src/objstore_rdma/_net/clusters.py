"""Keeps a client in one cluster.

After a failover, AWS_ENDPOINT_URL may name the second site while OBJSTORE_ENDPOINTS still lists the
first. Both sites have the same buckets and keys, so a write or a delete succeeds at the wrong one.
Nodes therefore state their cluster's ID when they are probed, and the first call surveys all
endpoints at once. A node that misses the survey is asked before its first request. While two IDs
differ, each call repeats the survey, so the client works again once DNS or a load balancer is
corrected.

Invariant: a node gets a request only if it has answered, and no two known IDs differ. A missing ID
differs from none. A lone URL is not checked, because a failover by DNS changes its cluster.
"""

from __future__ import annotations

import math
import ssl
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial

from .._config import Config, Endpoint
from .._deadline import Deadline
from .._threads import caller, handover
from .._threads.job import Job
from ..errors import ClusterMismatchError, UnavailableError
from .http import NoAnswerError
from .nodes import Node, Route, resolve
from .pool import ChannelPool
from .probe import identify_cluster

SURVEY_SECONDS: float = 1  # A silent node delays the first call this long.
URL_INTERVAL_SECONDS = 30  # A URL that is not in the list is asked this often.
_URL_SECONDS = 5  # It gets longer than a node, because no request will ask it later.
_DEADLINE_SHARE = 0.5  # Silent nodes leave a call the rest of its time, to use the others.


def require_one_cluster(stated: Iterable[tuple[Endpoint | Node | None, str | None]]) -> None:
    """Raise ClusterMismatchError if two of these endpoints have stated different IDs."""
    known = [(endpoint, cluster) for endpoint, cluster in stated if cluster]
    for endpoint, cluster in known:
        if cluster != known[0][1]:
            raise ClusterMismatchError(
                f"the endpoints lead to different clusters: {known[0][0]} is in {known[0][1]!r}, "
                f"but {endpoint} is in {cluster!r}; name only one cluster, also in "
                "AWS_ENDPOINT_URL, OBJSTORE_ENDPOINTS and the AWS profile"
            )


def without_verification() -> ssl.SSLContext:
    """Another site usually has another CA. A survey sends no secret, and can only refuse."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


class ClusterCheck:
    """Compares the nodes of a Transport with each other, and with `Config.cluster_url`."""

    def __init__(
        self, config: Config, tls: ssl.SSLContext | None, nodes: Callable[[], Sequence[Node]]
    ) -> None:
        self._url = config.cluster_url
        self._applies = len({*config.endpoints, self._url} - {None}) > 1
        self._nodes = nodes
        self._pool = ChannelPool(without_verification() if tls else None, config.timeout)
        self._pool.close()  # It now keeps no connection after its use.
        self._changed = threading.Condition()  # It guards the fields below.
        self._url_cluster: str | None = None
        self._url_due_at = math.inf
        self._has_surveyed = False
        self._awaited: dict[Node | None, float] = {}  # Each probe's limit; None is the URL's.
        self._is_url_silent = False  # It has missed the survey, and no call has warned of that.
        self._mismatch = ""  # This is the error's message while two IDs differ.

    def await_survey(self, job: Job) -> None:
        """Start a survey if one is needed, and wait for it. Raise if two IDs differ."""
        if not self._applies:
            return
        if self._mismatch or not self._has_surveyed or self._url_due_at <= time.monotonic():
            for probe in self._due_probes(self._nodes()):
                handover.detach(probe)
        patience = time.monotonic() + job.deadline.remaining() * _DEADLINE_SHARE
        while self._awaited:
            job.pause()
            with self._changed:
                ends = [at if n is None else min(at, patience) for n, at in self._awaited.items()]
                if (seconds := max(ends, default=0) - time.monotonic()) <= 0:
                    break
                self._changed.wait(min(seconds, handover.POLL_SECONDS, job.deadline.remaining()))
        self._check()
        if self._is_url_silent:
            self._is_url_silent = False
            message = f"{self._url} does not answer, so objstore uses OBJSTORE_ENDPOINTS unchecked"
            caller.warn_of_fallback(message)

    def admit(self, job: Job, route: Route, pool: ChannelPool) -> None:
        """Ask a node that has missed the survey. Raise ConnectError if it does not answer."""
        if self._applies and route.node.cluster is None:
            with (
                pool.lend(route, job.deadline, job.watching) as channel,
                job.watching(channel.socket),
            ):
                route.node.cluster = identify_cluster(channel)
            self._compare()
        self._check()

    def _check(self) -> None:
        if mismatch := self._mismatch:
            raise ClusterMismatchError(mismatch)

    def _due_probes(self, nodes: Sequence[Node]) -> list[Callable[[], None]]:
        with self._changed:
            now = time.monotonic()
            if (self._mismatch or not self._has_surveyed) and not self._awaited:
                self._awaited = dict.fromkeys(nodes, now + SURVEY_SECONDS)
                self._awaited[None] = now + _URL_SECONDS
                self._has_surveyed, self._url_due_at = True, math.inf
                return [partial(self._survey, node) for node in self._awaited]
            if self._url_due_at <= now:
                self._url_due_at = math.inf
                return [self._ask_url]
            return []

    def _survey(self, node: Node | None) -> None:
        try:
            if node is None:
                self._ask_url()
                self._is_url_silent = self._url is not None and self._url_cluster is None
            elif (cluster := self._ask(node, SURVEY_SECONDS)) is not None:
                node.cluster = cluster
                self._compare()
        finally:
            with self._changed:
                del self._awaited[node]
                self._changed.notify_all()

    def _ask_url(self) -> None:
        """Ask the URL's addresses until one answers."""
        if self._url is None:
            return
        with suppress(UnavailableError):
            end = time.monotonic() + _URL_SECONDS
            answers = (self._ask(node, end - time.monotonic()) for node in resolve([self._url]))
            self._url_cluster = next((a for a in answers if a is not None), self._url_cluster)
        self._compare()
        with self._changed:
            self._url_due_at = time.monotonic() + URL_INTERVAL_SECONDS

    def _ask(self, node: Node, seconds: float) -> str | None:
        limit = Deadline(time.monotonic() + seconds, seconds)
        # A copy leaves the node's features unknown. Port probes would otherwise prefer the nodes
        # that have answered, and so not find a hung one before a transfer does.
        route = Node(node.endpoint, node.address, node.source).route(None)
        with suppress(NoAnswerError), self._pool.lend(route, limit) as channel:
            return identify_cluster(channel)
        return None

    def _compare(self) -> None:
        nodes = self._nodes()
        with self._changed:
            try:
                stated = [(node, node.cluster) for node in nodes]
                require_one_cluster([(self._url, self._url_cluster), *stated])
            except ClusterMismatchError as error:
                self._mismatch = str(error)
            else:
                self._mismatch = ""
