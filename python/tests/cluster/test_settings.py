"""The effect of the OBJSTORE_ variables on transfers."""

import errno
import json
import os
import random
import socket
import subprocess
import sys

import pytest

from objstore_rdma import Client, FallbackWarning, MemlockError, RDMAUnavailableError
from objstore_rdma._rdma import rails
from objstore_rdma._verbs import library

DATA = random.Random(4).randbytes(100_000)
NO_LOCKED_MEMORY = f"nopin any {errno.ENOMEM} -1"
READER = """
import multiprocessing, signal, sys
from objstore_rdma import Client

client = Client()
def read(size):
    return client.get_into(sys.argv[1], "key", bytearray(size), 0).size
with Client() as closed:
    closed.get_into(sys.argv[1], "key", bytearray(1), 0)
del closed
read(2)
"""
WORKERS = """
forking = multiprocessing.get_context("fork")
for target in read, str:
    worker = forking.Process(target=target, args=(10,))
    worker.start()
    worker.join()
done = forking.Semaphore(0)
forking.Process(target=lambda: (read(100), done.release(), signal.pause()), daemon=True).start()
assert done.acquire(timeout=120)  # this worker is killed at exit
"""
LOADERS = """
from torch.utils.data import DataLoader
for size, stays in (10, False), (100, True):
    loader = DataLoader([size], None, num_workers=1, collate_fn=read, persistent_workers=stays,
                        multiprocessing_context="fork")
    list(loader)
"""


def round_trip(client, bucket):
    client.put_from(bucket, "key", DATA)
    with client.register(buffer := bytearray(len(DATA))):
        client.get_into(bucket, "key", buffer)
    assert buffer == DATA


def test_a_plain_client_outlives_the_node_in_aws_endpoint_url(cluster, bucket, monkeypatch):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        dead = f"http://127.0.0.1:{unused.getsockname()[1]}"
        monkeypatch.setenv("AWS_ENDPOINT_URL", dead)
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{dead}, {cluster.endpoints[1]}")
        with Client() as client:
            round_trip(client, bucket)
    assert client.stats().dc_bytes == 2 * len(DATA)


def test_require_raises_if_the_named_port_is_missing(bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    monkeypatch.setenv("OBJSTORE_DEVICES", "mlx5_7")
    with pytest.raises(RDMAUnavailableError, match="mlx5_7"):
        round_trip(Client(), bucket)


@pytest.mark.parametrize("transport", ["dc", "rc"])
@pytest.mark.parametrize("opened", [False, True])
def test_only_auto_uses_http_while_locked_memory_is_short(
    cluster, bucket, monkeypatch, transport, opened
):
    monkeypatch.setattr(library, "memlock_limit", lambda: 64 << 10)
    monkeypatch.setattr(rails, "_REOPEN_SECONDS", 0)
    clients = {}
    for mode in ("", "require", "auto"):
        monkeypatch.setenv("OBJSTORE_RDMA", mode)
        clients[mode] = Client(transport=transport)
        if opened:
            clients[mode].exists(bucket, ["key"])
    cluster.client_faults(NO_LOCKED_MEMORY)
    for mode in ("", "require"):
        with clients[mode] as client, pytest.raises(MemlockError):
            round_trip(client, bucket)
    with clients["auto"] as client:
        with pytest.warns(FallbackWarning, match="ulimit -l"):
            round_trip(client, bucket)
        cluster.client_faults()
        round_trip(client, bucket)
    stats = client.stats()
    assert stats.http_bytes == stats.dc_bytes + stats.rc_bytes == 2 * len(DATA)
    assert list(stats.fallbacks) == ["memlock"]


@pytest.mark.parametrize(
    ("setting", "script", "expected"),
    [
        pytest.param("", "", [], id="unset", marks=pytest.mark.soak),
        pytest.param("1", WORKERS, [3, 10, 100], id="workers"),
        pytest.param("1", LOADERS, [3, 10, 100], id="loaders", marks=pytest.mark.soak),
    ],
)
def test_each_process_reports_its_own_bytes_once(cluster, bucket, setting, script, expected):
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=DATA)
    command, env = [sys.executable, "-c", READER + script, bucket], {"OBJSTORE_STATS": setting}
    done = subprocess.run(
        command, env=os.environ | env, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    lines = [line.partition("objstore-stats: ")[2] for line in done.stderr.splitlines()]
    assert sorted(json.loads(line)["dc_bytes"] for line in lines if line) == expected
