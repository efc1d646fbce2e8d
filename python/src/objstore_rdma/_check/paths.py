"""Moves the sample between each port and each node, with the client's own code."""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import product

from .._buffers.memory import Memory
from .._config import Config
from .._deadline import deadline
from .._net.credentials import CredentialCache
from .._net.http import Request
from .._net.nodes import Node
from .._net.transport import Transport
from .._stats import total
from .._threads.job import Job
from .._transfer.download import Download
from .._transfer.put import put
from .._verbs import Rail
from ..errors import DeadlineError, Error, FallbackWarning, ProtocolError, RDMAUnavailableError
from .report import Finding, Report
from .sample import SAMPLE_BYTES, Sample

_THREADS = 16
INVERT = bytes(range(255, -1, -1))
_NETWORKS = "set OBJ_S3_RDMA_PEER=network and OBJ_S3_RDMA_NETWORKS on the nodes"
_ASK_NODE = "see `objstore admin info` and the node's log"
_FIXES = {
    "off": "set OBJ_S3_RDMA=auto on the node, and restart it",
    "no_device": f"give the node an adapter, rdma-core and enough locked memory; {_ASK_NODE}",
    "port_down": "bring the port up; `rdma link` shows its state, here and on the node",
    "self_test": f"check the driver and firmware of the node's adapter; {_ASK_NODE}",
    "unreachable": (
        "give the node a route to this port's address; if the nodes use the other IP version, "
        "name the port's other address in OBJSTORE_DEVICES"
    ),
    "other": "the node's adapter reported an error; on the node, read objstore's log and dmesg",
    "address": f"connect from this port's address, or {_NETWORKS}",
    "proxy": f"connect to the nodes directly, or {_NETWORKS}",
    "node_address": "set OBJ_S3_RDMA_LOCAL=allow on the nodes",
    "user_network": "add this port's address to the user's --rdma-networks",
    "lid": "if you trust the whole partition, set OBJ_S3_RDMA_INFINIBAND=trusted on the nodes",
    "penalty": "stop the program that sends bad tokens with this key, and wait up to 10 minutes",
    "mtu": "give all nodes and clients the same active_mtu; `ibv_devinfo` shows it",
    "no_answer": "check the route and the traffic class, and that --dc-key is OBJ_S3_RDMA_DC_KEY",
    "other_host": "connect the port to the nodes' fabric, where another host has its LID",
    "remote_access": "check this host's IOMMU settings and adapter driver",
    "tls_required": "to accept plaintext, allow objstore:UseRDMA in the bucket policy",
    "unsupported": "connect to the nodes directly, or let the proxy pass the x-amz-rdma- headers",
}

Transfer = Callable[[Job, Transport], None]


def check_paths(
    report: Report,
    config: Config,
    rails: Sequence[Rail],
    nodes: Sequence[Node],
    sample: Sample | None,
    upload: Request | None,
    seconds: float,
) -> list[Rail]:
    """Return the ports that have carried a transfer."""
    transfers: dict[str, Transfer] = {}
    if sample:
        transfers["download"] = partial(_download, replace(sample, data=sample.data[:SAMPLE_BYTES]))
    if upload:
        transfers["upload"] = partial(_upload, upload)

    def check(job: Job, rail: Rail | None, direction: str, node: Node) -> Finding:
        finding = _try(config, rail, node, partial(transfers[direction], job))
        return replace(finding, node=str(node), port=rail.name if rail else "", direction=direction)

    ports: Sequence[Rail | None] = rails or [None]
    cases = list(product(ports, transfers, nodes))
    findings: list[Finding] = []
    for start in range(0, len(cases), _THREADS):
        with deadline(seconds):
            job = Job(_THREADS)  # the transfers share it, so that Ctrl-C ends them all
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", FallbackWarning)  # the findings say the same
            results = job.run([partial(check, job, *c) for c in cases[start : start + _THREADS]])
        for finding in results:
            findings.append(finding)
            report.add(finding)
    working = ",".join(sorted({finding.port for finding in findings if _used_rdma(finding)}))
    for rail in rails:
        if working and rail.name not in working.split(","):
            fix = f"if it is not on the storage network, export OBJSTORE_DEVICES={working}"
            report.add(Finding("warning", "port", "it reaches no node", fix, port=rail.name))
    return [rail for rail in rails if rail.name in working.split(",")]


def _used_rdma(finding: Finding) -> bool:
    return finding.path in ("dc", "rc")


def fix_for(reason: str) -> str:
    return _FIXES.get(reason, _ASK_NODE)


def open_transport(config: Config, rails: Sequence[Rail], nodes: Sequence[Node]) -> Transport:
    """Return a transport with only these ports and nodes, and without earlier failures."""
    if rails:
        devices = tuple(rail.address or rail.name for rail in rails)
        config = replace(config, transport="auto", require_rdma=True, devices=devices)
    endpoints = tuple(dict.fromkeys(node.endpoint for node in nodes))
    config = replace(config, endpoints=endpoints, cluster_url=None)
    fresh = [Node(n.endpoint, n.address, n.source, features=n.features) for n in nodes]
    return Transport(config, CredentialCache(), fresh)


def _try(
    config: Config, rail: Rail | None, node: Node, move: Callable[[Transport], None]
) -> Finding:
    try:
        with closing(open_transport(config, [rail] if rail else [], [node])) as transport:
            move(transport)
    except RDMAUnavailableError as error:
        cause = str(error).split(f" to {node}: ", 1)[-1]
        fix = fix_for(error.reason)
        return Finding("failed", "path", f"HTTP ({cause})", fix, path="http", reason=error.reason)
    except DeadlineError as error:
        fix = f"raise --timeout, and look for packet loss with `objstore pfc-check`; {_ASK_NODE}"
        return Finding("failed", "path", str(error), fix)
    except Error as error:
        return Finding("failed", "path", str(error))
    stats = total([transport.counters.counts])
    path = "dc" if stats.dc_bytes else "rc" if stats.rc_bytes else "http"
    finding = Finding("ok" if rail else "warning", "path", f"{path.upper()}, verified", path=path)
    for fallback in stats.fallbacks:
        if (reason := fallback.removeprefix("dc_")) != fallback:
            message = f"{finding.message}; DC failed ({reason})"
            return replace(finding, status="warning", message=message, fix=fix_for(reason))
    return finding


def _download(sample: Sample, job: Job, transport: Transport) -> None:
    buffer = bytearray(sample.data.translate(INVERT))  # every byte must change
    download = Download(transport, sample.bucket, sample.info.key, sample.info, job)
    download.read_range(0, Memory.of(buffer, writable=True))
    if buffer != sample.data:
        raise ProtocolError(
            "the read succeeded with wrong bytes. Do not use this path; compare the MTUs, and "
            "check this host's IOMMU settings"
        )


def _upload(upload: Request, job: Job, transport: Transport) -> None:
    """The node verifies the CRC. Every path replaces the same part."""
    request = replace(upload, query={"partNumber": "1", **upload.query})
    data = Memory.of(os.urandom(SAMPLE_BYTES), writable=False)
    put(transport, job, request, [data], rdma=True, with_crc=True)
