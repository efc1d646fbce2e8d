"""Compares the client's CPU time per GiB with boto3's. Run it with `make bench-python`.

The time is user plus system time of all threads except the emulated adapter's. That adapter pins
no memory, so on hardware the RDMA rows also pay for registration, unless the buffer is registered.
boto3 gets its cheapest settings: one request, no TLS, no payload hash and no checksum.
"""

import io
import os
import statistics
import time
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import boto3
from botocore.config import Config

from harness import Cluster
from objstore_rdma import Client

BUCKET, KEY = "client-cpu", "object"
MIB, GIB = 1 << 20, 1 << 30
SIZE = 256 * MIB
GET_ROUNDS, PUT_ROUNDS = 5, 3


def adapter_seconds():
    total = 0
    for task in Path("/proc/self/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # a worker thread has ended
            if (task / "comm").read_text() == "mlx5-engine\n":
                total += int((task / "schedstat").read_text().split()[0])
    return total / 1e9


def cpu_ms_per_gib(transfer):
    adapter, process = adapter_seconds(), time.process_time()
    transfer()
    seconds = (time.process_time() - process) - (adapter_seconds() - adapter)
    return 1000 * seconds * GIB / SIZE


def compare(title, transfers, rounds, verify):
    """Runs the transfers in turn, and prints their medians. The first round only warms up."""
    samples = {name: [] for name in transfers}
    for i in range(rounds + 1):
        for name, transfer in transfers.items():
            cost = cpu_ms_per_gib(transfer)
            if i == 0:
                verify()
            else:
                samples[name].append(cost)
    medians = {name: statistics.median(costs) for name, costs in samples.items()}
    baseline = min(cost for name, cost in medians.items() if name.startswith("boto3"))
    print(f"\n| {title} of {SIZE // MIB} MiB | CPU ms/GiB | Range | Ratio to boto3's best |")
    print("|---|---|---|---|")
    for name, cost in medians.items():
        spread = f"{min(samples[name]):.0f} to {max(samples[name]):.0f}"
        print(f"| {name} | {cost:.0f} | {spread} | {cost / baseline:.3f} |")


def compare_gets(s3, connect, body):
    buffer = bytearray(SIZE)
    view = memoryview(buffer)

    def boto3_get(chunk):
        stream, done = s3.get_object(Bucket=BUCKET, Key=KEY)["Body"], 0
        while done < SIZE:
            done += stream.readinto(view[done : done + chunk])

    def verify():
        assert buffer == body
        view[:] = bytes(SIZE)

    registered = connect("dc")
    clients = {name: connect(name.lower()) for name in ("DC", "RC", "HTTP")}
    clients["DC, registered buffer"] = registered
    transfers = {name: partial(c.get_into, BUCKET, KEY, buffer) for name, c in clients.items()}
    for kib in (256, 1024, 4096):
        transfers[f"boto3, readinto by {kib} KiB"] = partial(boto3_get, kib << 10)
    with registered.register(buffer):
        compare("GET", transfers, GET_ROUNDS, verify)


def compare_puts(s3, connect, body):
    from objstore_rdma._transfer.checksum import ALGORITHM  # release 0.5 lacks this module

    def verify():
        assert s3.get_object(Bucket=BUCKET, Key="put")["Body"].read() == body
        s3.delete_object(Bucket=BUCKET, Key="put")

    clients = {
        f"DC with {ALGORITHM}": connect("dc"),
        "DC": connect("dc", checksum=False),
        f"HTTP with {ALGORITHM}": connect("http"),
    }
    transfers = {name: partial(c.put_from, BUCKET, "put", body) for name, c in clients.items()}
    transfers["boto3"] = lambda: s3.put_object(Bucket=BUCKET, Key="put", Body=io.BytesIO(body))
    compare("PUT", transfers, PUT_ROUNDS, verify)


def main():
    endpoints = Cluster.from_environment().endpoints
    config = Config(
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
        s3={"payload_signing_enabled": False},
    )
    s3 = boto3.client("s3", endpoint_url=endpoints[0], config=config)
    body = os.urandom(SIZE)
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key=KEY, Body=body)
    print(f"boto3 {boto3.__version__}. Target for a GET by RDMA: a ratio of at most 0.1.")
    with ExitStack() as stack:

        def connect(transport, **options):
            options.update(transport=transport, require_rdma=transport != "http")
            return stack.enter_context(Client(endpoints, **options))

        compare_gets(s3, connect, body)
        compare_puts(s3, connect, body)


if __name__ == "__main__":
    main()
