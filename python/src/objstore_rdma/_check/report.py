"""Findings, their two output formats, and the exit status."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from typing import Literal

from .._types import printable

Status = Literal["ok", "warning", "unknown", "failed"]

EXIT_FAILED, EXIT_UNPROVEN = 1, 3
_SUMMARIES = {
    0: "RDMA works between this host and every node that it knows.",
    EXIT_FAILED: "Some transfers fall back or fail. See the lines marked FAILED.",
    EXIT_UNPROVEN: "No fault was found, but the check is incomplete. See the lines marked UNKNOWN.",
}


@dataclass(frozen=True)
class Finding:
    """One line of the report, and one object of the JSON output, which omits empty fields.

    `message` and `fix` are for people, and may change. Scripts rely on the other fields:

    check      variable, fsspec, boto3, endpoints, node, port, memlock, credentials, probe, sample,
               path, gpu, gpu_path, gpu_setting, store or cleanup
    direction  download or upload
    path       dc, rc or http; for a GPU, direct or staged
    reason     why the node declined RDMA, or why the transfer failed
    """

    status: Status
    check: str
    message: str
    fix: str = ""
    node: str = ""
    port: str = ""
    gpu: str = ""
    direction: str = ""
    path: str = ""
    reason: str = ""


class Report:
    """Prints text as the findings arrive, or JSON at the end."""

    def __init__(self, *, as_json: bool) -> None:
        self._as_json = as_json
        self._findings: list[Finding] = []

    def add(self, finding: Finding) -> None:
        repeats_fix = bool(self._findings) and self._findings[-1].fix == finding.fix
        self._findings.append(finding)
        if self._as_json:
            return
        status = "ok" if finding.status == "ok" else finding.status.upper()
        parts = (finding.gpu, finding.port, finding.node, finding.direction)
        subject = " ".join(filter(None, parts))
        _print(f"{status:8}{finding.check:12}{subject}{': ' if subject else ''}{finding.message}")
        if finding.fix and not repeats_fix:
            _print(f"{'':20}Fix: {finding.fix}")

    @contextmanager
    def catching(self, check: str, fix: str = "") -> Iterator[None]:
        """Turn an error into a finding, so that the other checks still run."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - broken installations raise anything
            self.add(Finding("failed", check, str(error) or type(error).__name__, fix))

    def finish(self) -> int:
        """Print the result and return the exit status."""
        statuses = {finding.status for finding in self._findings}
        status = EXIT_UNPROVEN if "unknown" in statuses else 0
        if "failed" in statuses:
            status = EXIT_FAILED
        if self._as_json:
            findings = [{k: v for k, v in asdict(f).items() if v} for f in self._findings]
            _print(json.dumps({"exit_status": status, "findings": findings}))
        else:
            _print("")
            _print(_SUMMARIES[status])
        return status


def _print(line: str) -> None:
    encoding = sys.stdout.encoding or "ascii"
    with suppress(OSError):  # a closed pipe must not prevent the cleanup
        sys.stdout.write(printable(line).encode(encoding, "backslashreplace").decode(encoding))
        sys.stdout.write("\n")
        sys.stdout.flush()
