"""Probes each port as a client does, and reports its result and its class."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial

from .._config import Config
from .._deadline import deadline
from .._net.nodes import Node
from .._net.routes import ProbeError
from .._threads.job import Job
from .._verbs import Rail
from .._verbs.marking import Markings
from ..errors import Error, RDMAUnavailableError
from .paths import fix_for, open_transport
from .report import Finding, Report

_CLASS_FIX = (
    "if the fabric has a lossless class, uploads miss it. Set OBJ_S3_RDMA_TRAFFIC_CLASS on the "
    "nodes, or OBJSTORE_TRAFFIC_CLASS here"
)


def check_ports(
    report: Report, config: Config, rails: list[Rail], nodes: Sequence[Node], seconds: float
) -> list[Rail]:
    """Return the ports that must work. A client does without the others, so they are no fault."""
    with deadline(seconds):
        job = Job(len(rails))
    nodes = [node for node in nodes if node.has_probes] or nodes
    findings = job.run([partial(_probe, job, config, rail, nodes) for rail in rails])
    optional = not config.devices and any(finding.status != "failed" for finding in findings)
    needed = []
    for rail, finding in zip(rails, findings, strict=True):
        if optional and finding.status == "failed":
            message = f"not used: {finding.message}"
            fix = f"none for a compute port. For a storage port, {finding.fix}"
            report.add(replace(finding, status="warning", message=message, fix=fix))
        else:
            needed.append(rail)
            report.add(finding)
    return needed


def _probe(job: Job, config: Config, rail: Rail, nodes: Sequence[Node]) -> Finding:
    try:
        with closing(open_transport(config, [rail], nodes)) as transport:
            markings = transport.usable_rails(job)[0].markings
            answered = bool(transport.working_rails())
    except (Error, ProbeError) as error:
        reason = error.reason if isinstance(error, RDMAUnavailableError) else ""
        message = f"it reaches no node ({str(error).removeprefix(f'{rail.name} to ')})"
        return Finding("failed", "probe", message, fix_for(reason), port=rail.name, reason=reason)
    result = "it reaches a node" if answered else "assumed to work, because the nodes lack probes"
    message = f"{result}; {_describe(markings, 'traffic_class')}"
    message += f", {_describe(markings, 'service_level')}"
    if not answered and not rail.has_dc:
        message = f"{result}; each node states its class when it connects"
    elif rail.address and markings.chosen.traffic_class is None:
        return Finding("warning", "probe", message, _CLASS_FIX, port=rail.name)
    return Finding("ok", "probe", message, port=rail.name)


def _describe(markings: Markings, field: str) -> str:
    name = field.replace("_", " ")
    sources = (f"OBJSTORE_{field.upper()}", "the node", "this host's DCB settings")
    for source, marking in zip(sources, markings, strict=True):
        if (value := getattr(marking, field)) is not None:
            return f"{name} {value} from {source}"
    return f"{name} 0 by default"
