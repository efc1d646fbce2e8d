"""The arguments of the check, and the order of its steps."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace

from .._buffers import cuda
from .._config import Config
from .._net import endpoints
from .._net.credentials import CredentialCache
from .._net.nodes import Node
from .._net.transport import Transport
from .._verbs import Rail
from ..client import Client
from ..errors import S3Error, UnavailableError
from . import host
from .gpus import Store, check_gpus
from .nodes import find_nodes, with_credentials
from .paths import check_paths
from .ports import check_ports
from .report import Finding, Report
from .sample import PART_BYTES, SAMPLE_BYTES, Sampler, Target

_DESCRIPTION = """\
Show whether this host reaches each node by DC, RC or HTTP, and how to fix a
fallback. Run it in the environment of your job, whose settings it uses.

With no URL or that of an object, it only reads. With a bucket or folder, it
also tests uploads, under a random name that it removes again.

Each GPU moves up to 64 MiB at a time, both directly and through host memory.
The rates show which OBJSTORE_GPU to choose. An empty folder suits that best."""
_EXIT_STATUS = """\
exit status:
  0    RDMA carried verified data on every path; there may be warnings
  1    something falls back or fails
  2    invalid arguments
  3    no fault was found, but no object could prove the paths
  130  interrupted"""
_EXIT_INTERRUPTED = 130
_MAX_TIMEOUT_SECONDS = 60
_TIMEOUTS_PER_REQUEST = 5  # a request may have to wait for an election
_DRIVER_FIX = "check the driver with `nvidia-smi`"
_KEYS_FIX = "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or AWS_PROFILE"
_FIXES_BY_CODE = {
    "NoSuchBucket": "correct the bucket's name, or create it with `objstore admin bucket add NAME`",
    "RequestTimeTooSkewed": "synchronize this host's clock",
    "AuthorizationHeaderMalformed": "set AWS_REGION to the cluster's region",
}


def main(arguments: Sequence[str]) -> int:
    options = _parser().parse_args(arguments)
    report = Report(as_json=options.json)
    try:
        with report.catching("variable"):  # after a typo, no client can start
            host.check_variables(report)
            with report.catching("store"), ExitStack() as cleanup:
                _run(report, options, cleanup)
    except KeyboardInterrupt:
        return _EXIT_INTERRUPTED
    return report.finish()


def _run(report: Report, options: argparse.Namespace, cleanup: ExitStack) -> None:
    with report.catching("fsspec"):
        host.check_plugin(report)
    with report.catching("boto3", "install matching versions of boto3, botocore and s3transfer"):
        host.check_boto3(report)
    config: Config | None = None
    nodes: list[Node] = []
    with report.catching("endpoints"):
        client = Client(transport="http", verify_store=True, dc_key=options.dc_key)
        config = client.__getstate__()
        message = f"{len(config.endpoints)} from {endpoints.find(None).source}"
        report.add(Finding("ok", "endpoints", message))
        nodes = find_nodes(report, config, options.timeout)
    rails = host.open_ports(report, [node.source for node in nodes], options.dc_key)
    for rail in rails:
        cleanup.callback(rail.close)
    gpus: list[cuda.Gpu] | None = None
    if rails:
        host.check_memlock(report)
        with report.catching("gpu", _DRIVER_FIX):
            gpus = cuda.gpus()
    store = None
    if nodes and config is not None:
        config = replace(config, endpoints=tuple(dict.fromkeys(node.endpoint for node in nodes)))
        size = PART_BYTES if gpus else SAMPLE_BYTES
        rails, store = _check_store(report, options, config, rails, nodes, size, cleanup)
    if gpus is not None:
        with report.catching("gpu", _DRIVER_FIX):
            check_gpus(report, gpus, rails, store)


def _check_store(
    report: Report,
    options: argparse.Namespace,
    config: Config,
    rails: list[Rail],
    nodes: list[Node],
    sample_bytes: int,
    cleanup: ExitStack,
) -> tuple[list[Rail], Store | None]:
    """Return the ports that a client would use, and the store if RDMA has reached it."""
    seconds = _TIMEOUTS_PER_REQUEST * options.timeout
    with report.catching("credentials"):
        config = with_credentials(config, seconds)
    if config.credentials is None:
        return rails, None
    transport = cleanup.enter_context(closing(Transport(config, CredentialCache(), nodes)))
    sampler = Sampler(report, transport, sample_bytes, seconds, cleanup)
    check, fix = "credentials", _KEYS_FIX
    try:
        buckets = sampler.list_buckets()
        report.add(Finding("ok", check, "the cluster accepts them"))
        rails = check_ports(report, config, rails, nodes, seconds)
        check, fix = "sample", "pass an object that you may read, or a folder that ends with /"
        sample, upload = sampler.prepare(options.url, buckets)
    except S3Error as error:
        report.add(Finding("failed", check, str(error), _FIXES_BY_CODE.get(error.code, fix)))
    except UnavailableError as error:
        report.add(Finding("failed", "store", str(error), "see `objstore admin info`"))
    else:
        working = check_paths(report, config, rails, nodes, sample, upload, seconds)
        if working and sample:
            return working, Store(config, nodes, sample, upload, seconds)
    return rails, None


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m objstore_rdma")
    check = parser.add_subparsers(required=True).add_parser(
        "check",
        help="show which path this host's data takes",
        description=_DESCRIPTION,
        epilog=_EXIT_STATUS,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = check.add_argument
    add("url", nargs="?", type=parse_target, help="s3://BUCKET, with or without a folder or key")
    add("--json", action="store_true", help="print one JSON object")
    add(
        "--timeout",
        type=_parse_seconds,
        default=3,
        metavar="SECONDS",
        help="for a node's first answer (default 3); other requests get five times as long",
    )
    add("--dc-key", type=_parse_key, default=0xFFEEDDCC, help="the nodes' OBJ_S3_RDMA_DC_KEY")
    return parser


def parse_target(text: str) -> Target:
    match = re.fullmatch(r"(?:s3a?://)?([\w.-]{3,63})(?:/(.*))?", text.lstrip(), re.I | re.A | re.S)
    if match is None:
        raise argparse.ArgumentTypeError(
            "expected s3://BUCKET or s3://BUCKET/PATH; a node's URL belongs in AWS_ENDPOINT_URL"
        )
    return Target(match[1], match[2] or "")


def _parse_seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < (seconds := float(text.removesuffix("s"))) <= _MAX_TIMEOUT_SECONDS:
            return seconds
    raise argparse.ArgumentTypeError(f"expected more than 0 and at most {_MAX_TIMEOUT_SECONDS} s")


def _parse_key(text: str) -> int:
    with suppress(ValueError):
        if 0 <= (key := int(text, 0)) < 1 << 64:
            return key
    raise argparse.ArgumentTypeError("expected a number of 64 bits, such as 0xffeeddcc")
