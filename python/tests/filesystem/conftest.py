"""File systems for the tests of the fsspec plug-in."""

import os
import signal

import fsspec
import pytest
import s3fs
from aiobotocore.session import AioSession

from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem
from proxy import RAIL, proxy


@pytest.fixture(scope="session")
def boto_session():
    """Saves each file system the time to load botocore's models."""
    return AioSession()


@pytest.fixture
def ctrl_c_raises():
    """A shell starts background jobs with SIGINT ignored."""
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, previous)


@pytest.fixture
def connect(cluster, monkeypatch, boto_session):
    def connect(mode="require", **options):
        monkeypatch.setenv("OBJSTORE_RDMA", mode)
        options.setdefault("session", boto_session)
        return ObjstoreFileSystem(skip_instance_cache=True, **options)

    return connect


@pytest.fixture
def fs(cluster, monkeypatch):
    """The instance that s3:// URLs lead to during the test."""
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    fsspec.register_implementation("s3", ObjstoreFileSystem, clobber=True)
    yield fsspec.filesystem("s3")
    fsspec.register_implementation("s3", s3fs.S3FileSystem, clobber=True)


@pytest.fixture
def recorded(connect, cluster, shared_bucket, monkeypatch):
    """A file system that has identified its store, and the list of its further requests."""
    calls = []

    def record(call):
        calls.append(call)
        return call.forward()

    monkeypatch.setenv("OBJSTORE_DEVICES", RAIL)
    with proxy(cluster.endpoints[0], record) as url:
        fs = connect(endpoint_url=url)
        fs.isfile(f"{shared_bucket}/absent")
        calls.clear()
        yield fs, calls


@pytest.fixture(scope="session")
def plain(session_cluster, boto_session):
    return s3fs.S3FileSystem(session=boto_session, use_listings_cache=False)


@pytest.fixture(scope="session")
def shared_bucket(session_cluster):
    name = f"filesystem-{os.urandom(6).hex()}"
    session_cluster.s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def path(shared_bucket):
    """An unused key in its own folder."""
    return f"{shared_bucket}/{os.urandom(6).hex()}/object"
