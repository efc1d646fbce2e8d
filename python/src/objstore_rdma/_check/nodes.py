"""Finds the nodes that answer, and the credentials to use with them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import TypeVar

from botocore.credentials import Credentials

from .._config import Config, Endpoint
from .._deadline import SharedStep, current, deadline
from .._net.credentials import CredentialCache
from .._net.http import NoAnswerError
from .._net.nodes import Node, resolve
from .._net.pool import ChannelPool
from .._net.probe import identify
from .._net.transport import find_credentials, tls_context
from .._net.web_identity import StoreSession
from .._threads.job import Job
from ..errors import Error
from .report import Finding, Report

T = TypeVar("T")

_THREADS = 128


def find_nodes(report: Report, config: Config, seconds: float) -> list[Node]:
    """Return the addresses at which objstore answers. All are asked at once, and anonymously."""
    nodes: list[Node] = []
    for found in Job(_THREADS).run([partial(_resolve, e, seconds) for e in config.endpoints]):
        if isinstance(found, Finding):
            report.add(found)
        else:
            nodes += sorted(found, key=str)
    if len(nodes) == len(config.endpoints) == 1:
        message = "only one node is known. It gets every request, and calls fail while it is down"
        fix = "list all nodes in OBJSTORE_ENDPOINTS, or use a name with an address for each"
        report.add(Finding("warning", "endpoints", message, fix))
    with closing(ChannelPool(tls_context(config, StoreSession(config)), config.timeout)) as pool:
        findings = Job(_THREADS).run([partial(_ask, pool, node, seconds) for node in nodes])
    for node, finding in zip(nodes, findings, strict=True):
        report.add(replace(finding, node=str(node)))
    return [node for node, finding in zip(nodes, findings, strict=True) if finding.status == "ok"]


def _resolve(endpoint: Endpoint, seconds: float) -> list[Node] | Finding:
    try:
        return _within(seconds, lambda: resolve([endpoint]))
    except Error as error:
        message = f"no address or route: {str(error).rpartition(f'{endpoint}: ')[2]}"
        return Finding("failed", "node", message, "check the name and DNS", node=str(endpoint))


def _ask(pool: ChannelPool, node: Node, seconds: float) -> Finding:
    try:
        with deadline(seconds), pool.lend(node.route(None), current.get()) as channel:
            features = identify(channel)
    except NoAnswerError as error:
        fix = "check that the node runs, the URL's scheme and port, and any firewall"
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            fix = "set AWS_CA_BUNDLE to the CA's file, and use a name that the certificate has"
        return Finding("failed", "node", f"no answer: {error}", fix)
    if not features.is_objstore:
        fix = "use the URL of a node's S3 port, with https:// if it has TLS"
        return Finding("failed", "node", "HTTP, because this is not objstore", fix, path="http")
    return Finding("ok", "node", "objstore answers")


def with_credentials(config: Config, seconds: float) -> Config:
    """Sign in once, for the clients of all paths."""

    def fetch() -> Credentials:
        source = find_credentials(config, StoreSession(config), CredentialCache())
        keys = source.get_frozen_credentials()
        return Credentials(keys.access_key or "", keys.secret_key or "", keys.token)

    return replace(config, credentials=_within(seconds, fetch))


def _within(seconds: float, step: Callable[[], T]) -> T:
    with deadline(seconds):
        return SharedStep[T]().run(step, current.get())
