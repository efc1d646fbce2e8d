"""The checks that need no node: variables, s3fs, boto3, ports and memlock."""

from __future__ import annotations

import importlib
import importlib.util
import sys
from collections.abc import Sequence
from dataclasses import replace

from .. import _environment, _libraries
from .._net import endpoints
from .._verbs import Rail, library, open_rails
from .._verbs.discovery import port_names
from ..errors import Error, MemlockError
from .report import Finding, Report

_CALL_BYTES = 1 << 30  # the default threads times the default part_size


def check_variables(report: Report) -> None:
    _environment.prints_stats()
    _environment.traffic_class()
    _environment.service_level()
    _environment.gpu_mode()
    mode, fix = _environment.rdma_mode(), "export OBJSTORE_RDMA=auto"
    if _environment.forbids_rdma():
        report.add(Finding("failed", "variable", "OBJSTORE_RDMA is off, so all uses HTTP", fix))
    elif mode == "off":
        message = "OBJSTORE_RDMA is not set, so s3:// paths use HTTP. A Client does not need it"
        report.add(Finding("warning", "variable", message, fix))
    else:
        report.add(Finding("ok", "variable", f"OBJSTORE_RDMA is {mode}"))


def check_plugin(report: Report) -> None:
    if importlib.util.find_spec("s3fs") is None:
        message = "s3fs is not installed, so s3:// paths do not work. A Client does not need it"
        report.add(Finding("warning", "fsspec", message, "pip install s3fs"))
        return
    if _environment.rdma_mode() == "off":
        return
    with report.catching("fsspec", "install matching versions of s3fs, fsspec and botocore"):
        if problem := _libraries.find_problem(_libraries.S3FS):
            report.add(_library_finding("fsspec", "s3:// paths cannot use RDMA", problem))
            return
        chosen = importlib.import_module("fsspec").get_filesystem_class("s3")
        if chosen.__module__.startswith("objstore_rdma."):
            report.add(Finding("ok", "fsspec", "s3:// paths use this package"))
        else:
            message = f"s3:// paths use {chosen.__module__}.{chosen.__name__}, and thus HTTP"
            fix = (
                "install objstore-rdma with pip, because PYTHONPATH activates no entry point. "
                "Remove any other package that claims s3 in the group fsspec.specs"
            )
            report.add(Finding("failed", "fsspec", message, fix))
    if _environment.endpoints() and endpoints.configured(None) is None:
        message = "s3fs has no endpoint, so s3:// paths lead to AWS despite OBJSTORE_ENDPOINTS"
        report.add(Finding("warning", "fsspec", message, "set AWS_ENDPOINT_URL to one node's URL"))


def check_boto3(report: Report) -> None:
    if importlib.util.find_spec("boto3") is None or _environment.rdma_mode() == "off":
        return
    if problem := _libraries.find_problem(_libraries.BOTO3):
        report.add(_library_finding("boto3", "boto3 cannot use RDMA", problem))
    elif "_objstore_hooks" in sys.modules:
        report.add(Finding("ok", "boto3", "its large transfers use this package"))
    else:
        message = "Python has not run objstore_rdma.pth, so boto3 uses HTTP"
        report.add(Finding("warning", "boto3", message, "install objstore-rdma with pip"))


def _library_finding(check: str, effect: str, problem: str) -> Finding:
    cause, _, fix = problem.partition("; ")
    return Finding("failed", check, f"{effect}, because {cause}", fix)


def open_ports(report: Report, near: Sequence[str], dc_key: int) -> list[Rail]:
    """Open each port by itself, because a client passes over unusable ones in silence."""
    named, problems = _environment.devices(), []
    rails: list[Rail] = []
    try:
        present = port_names()
    except Error as error:
        report.add(Finding("failed", "port", f"HTTP, because {error}", path="http"))
        return rails
    for name in named or present or [""]:  # the search explains why there is no port
        try:
            rails += open_rails([name], near=near, dc_key=dc_key)
        except MemlockError as error:
            problems.append(Finding("failed", "memlock", str(error), port=name))
        except (Error, ValueError) as error:
            message = str(error).removeprefix("no RDMA port is usable: ")
            fix = "name only working ports in OBJSTORE_DEVICES, or unset it" if named else ""
            problems.append(Finding("failed", "port", message, fix, port=name))
    for rail in rails:
        kinds = "DC and RC" if rail.has_dc else "RC only; DC needs ConnectX-5 or later"
        message = f"{rail.address or 'InfiniBand'}, {rail.gbps} Gb/s, {kinds}"
        report.add(Finding("ok", "port", message, port=rail.name))
    for problem in problems:  # many hosts have a spare port
        report.add(replace(problem, status="warning") if rails and not named else problem)
    return rails


def check_memlock(report: Report) -> None:
    limit = library.memlock_limit()
    message = "no limit" if limit is None else f"the limit is {limit >> 10} KiB"
    if limit is None or limit > _CALL_BYTES:
        report.add(Finding("ok", "memlock", message))
        return
    message += (
        ", but one call can lock 1 GiB. Requests that do not fit use HTTP if OBJSTORE_RDMA is "
        "auto, and otherwise raise MemlockError"
    )
    report.add(Finding("failed", "memlock", message, library.MEMLOCK_ADVICE))
