"""The reuse of staging memory and of its keys, with an adapter that only records its regions."""

import os
import threading
import weakref
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from harness import wait_until
from objstore_rdma import Client
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._config import LOAD_BYTES
from objstore_rdma._rdma.staging import POOL_BYTES
from objstore_rdma._threads.job import Job

MIB = 1 << 20
HOST = Memory.allocate(1)


class Rig:
    def __init__(self, transport):
        self.transport = transport
        self.regions = []
        self._rail = Mock(register=self._register)

    def _register(self, *_, relaxed, **__):
        self.regions.append(Mock(relaxed=relaxed))
        return self.regions[-1]

    def request(self, host):
        with self.transport.registry.lease(self._rail, host, writable=False) as lease:
            lease.answered = True

    def use(self, *sizes):
        """Borrows buffers at once, and returns weak references to their pages."""
        with ExitStack() as stack:
            lent = [stack.enter_context(self.transport.staging.lend(HOST, n)) for n in sizes]
            for host in lent:
                self.request(host)
            return [weakref.ref(host.view.obj) for host in lent]

    def open_keys(self):
        return sum(not region.close.called for region in self.regions)


@pytest.fixture
def rig():
    client = Client("http://127.0.0.1:9", transport="http", credentials=("key", "secret"))
    with client, client._open() as transport:  # it never connects
        rig = Rig(transport)
        yield rig
    assert rig.open_keys() == 0


def test_later_requests_get_the_same_memory_and_key(rig):
    pages = [rig.use(size)[0]() for size in (30 * MIB, 32 * MIB, 17 * MIB, 3 * MIB)]
    assert len(set(map(id, pages))) == len(rig.regions) == 1


def test_memory_of_a_failed_request_is_never_lent_again(rig):
    def fail():
        with rig.transport.staging.lend(HOST, MIB) as host:
            lent.append(host)
            rig.request(host)
            raise KeyboardInterrupt

    lent = []
    with pytest.raises(KeyboardInterrupt):
        fail()
    assert rig.open_keys() == 0
    assert rig.use(MIB)[0]() is not lent[0].view.obj


def test_idle_memory_is_bounded_and_the_rest_is_freed_with_its_keys(rig):
    pages = rig.use(*[32 * MIB] * 20)
    assert sum(page() is not None for page in pages) == POOL_BYTES // (32 * MIB)
    assert rig.open_keys() == POOL_BYTES // (32 * MIB)


def test_a_larger_buffer_replaces_a_smaller_one(rig):
    pages = [rig.use(MIB << i)[0] for i in range(5)]
    assert [page() is not None for page in pages] == [False] * 4 + [True]


def test_a_small_request_neither_takes_nor_displaces_a_large_buffer(rig):
    (large,) = rig.use(16 * MIB)
    assert rig.use(2 * MIB)[0]() is large()
    assert rig.use(MIB)[0]() is not large() is not None


@pytest.mark.filterwarnings("ignore:.*use of fork")
def test_a_fork_copies_no_staging_memory(rig):
    with rig.transport.staging.lend(HOST, 1) as host:
        host.view[0] = 7
    if not (child := os.fork()):
        os._exit(host.view[0])
    assert (os.waitpid(child, 0)[1], host.view[0]) == (0, 7)


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize(("size", "most"), [(LOAD_BYTES // 4, 4), (2 * LOAD_BYTES, 1)])
def test_a_jobs_copies_are_bounded_whatever_its_threads(size, most, fails):
    count, job, entered, first = 12, Job(threads=12), [], threading.Lock()
    release = threading.Event()

    def task():
        with job.copying(size, LOAD_BYTES):
            entered.append(None)
            if not first.acquire(blocking=False):
                release.wait()
                return
            try:
                wait_until(lambda: len(entered) >= most and job._room._waiters)
                assert len(entered) == most
                if fails:
                    job._fail(ValueError())
            finally:
                release.set()

    if fails:
        with pytest.raises(ValueError, match=r"^$"):
            job.run([task] * count)
    else:
        job.run([task] * count)
    assert len(entered) == (most if fails else count)
