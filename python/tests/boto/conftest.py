"""Fixtures for boto3 with our extension, in this process."""

import random
from collections import Counter
from contextlib import contextmanager

import boto3
import boto3.s3.inject
import far_version  # noqa: F401
import pytest
from calls import MIB

from objstore_rdma import _stats
from objstore_rdma._boto3 import dispatch, hooks, stores


@pytest.fixture(scope="session")
def session():
    hooks.install(boto3.s3.inject)
    return boto3.Session()


@pytest.fixture(scope="session")
def data():
    """Two parts, by boto3's defaults."""
    return random.Random(1).randbytes(10 * MIB)


@pytest.fixture
def connect(cluster, session, monkeypatch):
    """Returns boto3 clients in a process that knows nothing of any endpoint."""
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    monkeypatch.setenv("OBJSTORE_STATS", "1")
    monkeypatch.setattr(dispatch, "_logged", set())
    stores.store_at.cache_clear()
    stores._clients.by_use.clear()

    def connect(endpoint=cluster.endpoints[0], **options):
        return session.client("s3", endpoint_url=endpoint, **options)

    return connect


@pytest.fixture
def moving():
    """`with moving(rdma=5, small=1)` requires the report to count exactly these bytes."""

    def totals():
        counts = _stats._report.counts
        return Counter(_stats._by_reason(counts, "http"), rdma=counts["dc", ""] + counts["rc", ""])

    @contextmanager
    def moving(**expected):
        before = totals()
        yield
        assert dict(totals() - before) == expected

    return moving


@pytest.fixture
def stored(cluster, bucket, data):
    """The bytes of the object "key"."""
    cluster.s3.put_object(Bucket=bucket, Key="key", Body=data[: 2 * MIB])
    return data[: 2 * MIB]
