"""When a read promises to revoke its key, when it does so, and what that costs other requests."""

import errno
import mmap
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import (
    BatchEntry,
    Client,
    DeadlineError,
    FallbackWarning,
    MemlockError,
    NotFoundError,
    RevocationError,
    deadline,
)
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._rdma import kept, registry
from objstore_rdma._threads.job import Job
from objstore_rdma._verbs import library, region
from proxy import RAIL, Answer, Call, proxy

MIB, GIB = 1 << 20, 1 << 30
MAP_NORESERVE = 0x4000
DATA = random.Random(3).randbytes(2 * MIB)
PROMISE, WRITES = "x-objstore-direct-placement", "x-amz-rdma-writes"
DECLINED = b"<Error><Code>NotImplemented</Code><Reason>penalty</Reason></Error>"


def unplaced(call):
    """Hides the promise from the node, which would report open writes if another node were slow."""
    return replace(call, headers={k: v for k, v in call.headers.items() if k != PROMISE}).forward()


class Rig:
    """A client with a registered buffer, behind a proxy that passes each token to `handle`."""

    def __init__(self, stack, cluster, bucket):
        self.bucket, self.calls, self.handle = bucket, [], unplaced
        self.regions = set(region._registered)  # of other tests
        url = stack.enter_context(proxy(cluster.endpoints[0], self._serve))
        self.client = stack.enter_context(Client(url, devices=RAIL))
        self.version = self.client.put_bytes(bucket, "key", DATA)
        self.registration = stack.enter_context(ExitStack())
        self.register(4 * MIB)
        self.pool = stack.enter_context(ThreadPoolExecutor(4))

    def register(self, size):
        """Replaces the buffer. The emulated device pins nothing, so any size is cheap."""
        self.registration.close()
        self.buffer = memoryview(mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | MAP_NORESERVE))
        self.registration.enter_context(self.client.register(self.buffer))

    def _serve(self, call):
        if not call.has_token:
            return call.forward()
        self.calls.append(call)
        return self.handle(call)

    def get(self, size=MIB, at=0, key="key"):
        part = self.buffer[at : at + size]
        part[:] = bytes(size)
        self.client.get_into(self.bucket, key, part, 0, version=self.version)
        assert part == DATA[:size]
        return self.calls[-1]

    def batch(self, size=MIB):
        (result,) = self.client.get_batch(self.bucket, [BatchEntry("key", 0, size)], self.buffer)
        assert self.buffer[: result.length] == DATA[:size]
        return self.calls[-1]

    def scatter(self, size, *places):
        entries = [BatchEntry("key", 0, size, at) for at in places]
        assert all(r.ok for r in self.client.get_batch(self.bucket, entries, self.buffer))
        assert all(self.buffer[at : at + size] == DATA[:size] for at in places)

    @contextmanager
    def holding(self, size, at):
        """Keeps a read in flight during the block. It must then succeed at its first attempt."""
        arrived, released = threading.Event(), threading.Event()

        def hold(call):
            arrived.set()
            released.wait(PATIENCE_SECONDS)
            return unplaced(call)

        self.handle = hold
        read = self.pool.submit(self.get, size, at)
        assert arrived.wait(PATIENCE_SECONDS)
        self.handle = unplaced
        try:
            yield self.calls[-1]
        finally:
            released.set()
        read.result()
        assert self.client.stats().retries == 0

    def pinned(self):
        return sum(r._size for r in region._registered.copy() - self.regions)


@pytest.fixture
def rig(cluster, bucket):
    with ExitStack() as stack:
        rig = Rig(stack, cluster, bucket)
        yield rig
    assert rig.pinned() == 0


@pytest.fixture
def limit_memlock(rig, monkeypatch):
    """The emulated device pins nothing, so this counts as the kernel does."""
    create, construct, lock = library.create, region.Region.__init__, threading.RLock()

    def construct_alone(*arguments, **options):
        with lock:  # A region counts only once it is complete.
            construct(*arguments, **options)

    def limit(size):
        def limited(name, *arguments):
            if name.startswith("ibv_reg_mr") and rig.pinned() + arguments[2] > size:
                raise library.failure(name, errno.ENOMEM)
            return create(name, *arguments)

        monkeypatch.setattr(region.Region, "__init__", construct_alone)
        monkeypatch.setattr(library, "create", limited)
        monkeypatch.setattr(library, "memlock_limit", lambda: size)

    return limit


@pytest.fixture
def waiting(monkeypatch):
    """The threads that have waited for locked memory."""
    threads, pause = set(), Job.pause

    def record(job, seconds=0):
        if seconds == registry._POLL_SECONDS:
            threads.add(threading.get_ident())
        pause(job, seconds)

    monkeypatch.setattr(Job, "pause", record)
    return threads


def key_of(call):
    return int(call.headers["x-amz-rdma-token"].split(":")[2], 16)


def is_valid(call):
    return key_of(call) in {r._key for r in region._registered.copy()}


def reporting(writes):
    def handle(call):
        answer = call.forward()
        del answer.headers[WRITES]
        answer.headers |= {WRITES: writes} if writes else {}
        return answer

    return handle


def test_only_large_reads_over_dc_make_the_promise(rig):
    for read in (rig.get, rig.batch):
        headers = read(MIB).headers
        assert headers[PROMISE] == "revocable; mbps=100000"
        assert PROMISE in headers["authorization"]
        assert PROMISE not in read(MIB - 1).headers
    rig.client.put_from(rig.bucket, "other", rig.buffer[:MIB])
    assert PROMISE not in rig.calls[-1].headers
    (rail,) = rig.client._local.transports()[0].rails
    rail.mbps = 0
    assert rig.get().headers[PROMISE] == "revocable"
    rail.has_dc = False
    assert PROMISE not in rig.get().headers


@pytest.mark.parametrize("writes", ["ended", "open", "ended, open", None])
def test_a_key_outlives_only_a_confirmed_response(rig, writes):
    def absent():
        with pytest.raises(NotFoundError):
            rig.get(key="absent")
        return rig.calls[-1]

    for read in (rig.get, rig.batch, absent):
        rig.handle = unplaced
        rig.get(1)
        rig.handle = reporting(writes)
        assert is_valid(read()) == (writes == "ended")


@pytest.mark.parametrize(
    "failure",
    [
        None,
        Answer(504, {}, b"<html>timeout</html>"),
        Answer(503, {}, b"<Error><Code>SlowDown</Code></Error>"),
        Answer(500, {"x-amz-rdma-reply": "500", WRITES: "open"}, b"<Error><Code>X</Code></Error>"),
    ],
)
def test_a_key_is_revoked_before_the_retry(rig, failure):
    valid = []

    def fail_first(call):
        valid.append(is_valid(rig.calls[0]))
        return failure if len(valid) == 1 else call.forward()

    rig.handle = fail_first
    assert PROMISE in rig.get().headers
    assert valid == [True, False]


def test_a_key_is_revoked_before_the_fallback_to_http(rig, monkeypatch):
    valid, forward = [], Call.forward
    monkeypatch.setattr(Call, "forward", lambda c: valid.append(is_valid(*rig.calls)) or forward(c))
    rig.handle = lambda _: Answer(501, {"x-amz-rdma-reply": "501"}, DECLINED)
    with pytest.warns(FallbackWarning):
        rig.get()
    assert valid == [False]


def test_a_failed_revocation_fails_a_successful_read(cluster, rig):
    rig.handle = reporting("open")
    cluster.client_faults(f"nounpin any {errno.EIO} 1")
    with pytest.raises(RevocationError):
        rig.get()
    rig.regions |= region._registered  # one stays for good


def test_a_node_gets_no_promise_while_its_responses_lack_the_header(rig):
    rig.handle = reporting(None)
    calls = [rig.get(), rig.get()]
    rig.handle = unplaced
    calls += [rig.get(), rig.get()]
    assert [PROMISE in call.headers for call in calls] == [True, False, False, True]
    assert [is_valid(call) for call in calls] == [False, True, True, True]


def test_reads_at_ever_new_offsets_register_nothing(rig, monkeypatch):
    rig.register(40 * GIB)
    monkeypatch.setattr(library, "create", pytest.fail)
    for page in random.Random(1).sample(range(40 * 1024), 10):
        assert PROMISE in rig.get(MIB, at=page * MIB).headers


def test_reads_beside_a_busy_key_soon_stop_registering(rig):
    with rig.holding(10, at=0):
        calls = [rig.get(1000, at) for at in range(10, 2 * MIB, 100_000)]
    assert len(set(map(key_of, calls))) == 2


def test_the_least_recently_used_keys_are_closed(rig, monkeypatch):
    monkeypatch.setattr(registry, "_MIN_EXTRA_BYTES", 0)
    rig.register(MIB)
    with ExitStack() as stack:
        calls = [stack.enter_context(rig.holding(10, at)) for at in (0, 10, 20, 30)]
    assert [*map(is_valid, calls)] == [True, True, True, False]


@pytest.mark.parametrize(("pool", "slice_size"), [(GIB, 64 * MIB), (200 * GIB, GIB)])
@pytest.mark.parametrize("size", [10, MIB])
@pytest.mark.parametrize("read", [Rig.get, Rig.scatter])
def test_an_unanswered_read_revokes_one_slice(rig, pool, slice_size, size, read):
    rig.register(pool)
    before = set(region._registered)
    rig.handle = lambda call: None if call is rig.calls[0] else unplaced(call)
    read(rig, size, *([0, pool // 2] if read is Rig.scatter else []), pool - size)
    assert not is_valid(rig.calls[0])
    assert [r._size for r in before - region._registered] == [slice_size]
    assert [r._size for r in region._registered - before] == [slice_size // 64]


def test_transfers_may_cross_slices(rig):
    rig.register(6 * GIB)
    crossing = rig.get(MIB, at=4 * GIB - 1)
    rig.client.put_from(rig.bucket, "copy", rig.buffer[4 * GIB - 1 :][:MIB])
    assert key_of(rig.calls[-1]) == key_of(crossing)
    assert rig.client.get_bytes(rig.bucket, "copy") == DATA[:MIB]

    rig.calls.clear()
    rig.buffer = rig.buffer[100:]  # a batch's positions are not those in the registered buffer
    border = 5 * GIB - 100
    rig.scatter(10, border - 60 * MIB, border - 20, border - 5, border + 5, border + 60 * MIB)
    assert len(rig.calls) == 3
    assert rig.pinned() == 6 * GIB + 32 * MIB


@pytest.mark.parametrize("size", [10, MIB])
def test_a_read_revokes_without_waiting_for_others(rig, size):
    with rig.holding(MIB, at=MIB) as large, rig.holding(10, at=2 * MIB) as small:
        rig.handle = reporting("open")
        assert [*map(is_valid, (rig.get(size), large, small))] == [False, True, True]


def test_the_end_of_a_registration_fails_no_read(rig):
    with rig.holding(MIB, at=0), rig.holding(10, at=MIB):
        rig.registration.close()
    assert rig.pinned() == 0


def test_a_memlock_limit_that_fits_only_the_buffer_fails_no_read(rig, limit_memlock, waiting):
    limit_memlock(len(rig.buffer))
    with rig.holding(MIB, at=MIB):
        reads = [rig.pool.submit(rig.get, at=at) for at in (0, 2 * MIB)]
        wait_until(lambda: len(waiting) == 2, "waiting requests")
    for read in reads:
        read.result()
    with rig.holding(2 * MIB - 1, at=0):
        rig.get(2 * MIB, at=2 * MIB - 1)  # it does not wait again
    assert not rig.client.stats().fallbacks


def test_a_deadline_ends_the_wait_for_locked_memory(rig, limit_memlock):
    limit_memlock(len(rig.buffer))
    with rig.holding(MIB, at=MIB), pytest.raises(DeadlineError), deadline(0.1):
        rig.get()
    rig.get()


@pytest.mark.parametrize("limited", [False, True])
def test_concurrent_leases_never_share_a_key(rig, limit_memlock, limited):
    rig.register(256 * MIB)
    if limited:
        limit_memlock(256 * MIB)
    transport, whole = rig.client._local.transports()[0], Memory.of(rig.buffer, writable=True)
    users, all_leased = {}, threading.Barrier(4, timeout=PATIENCE_SECONDS)

    def work(seed):
        rng = random.Random(seed)
        for _ in range(100):
            size = rng.randint(1, 1 << rng.randrange(26))
            part = whole.slice(rng.randrange(whole.size - size), size)
            with transport.registry.lease(*transport.rails, part, writable=True) as lease:
                user = users.setdefault(lease.region, seed)
                if not limited:  # otherwise one may have to wait for another
                    all_leased.wait()
                assert user == seed
                assert lease.region._mr
                assert lease.region.token_fields(part)  # which checks the bounds
                del users[lease.region]
                lease.answered = rng.random() < 0.9
            assert lease.answered or not lease.region._mr

    list(rig.pool.map(work, range(4)))


def test_at_the_memlock_limit_one_idle_slice_makes_room(rig, limit_memlock):
    rig.register(GIB)
    limit_memlock(GIB)
    rig.get(at=128 * MIB - 1)
    assert rig.pinned() == GIB - 64 * MIB
    assert not rig.client.stats().fallbacks


@pytest.mark.parametrize("still_scarce", [True, False])
def test_extra_keys_are_saved_again_after_a_shortage(rig, limit_memlock, monkeypatch, still_scarce):
    monkeypatch.setattr(kept, "_SCARCE_SECONDS", 3600 * still_scarce)
    limit_memlock(len(rig.buffer) + MIB)
    with pytest.raises(MemlockError), rig.client.register(bytearray(2 * MIB)):
        pass
    with rig.holding(10, at=0):
        assert is_valid(rig.get(10, at=10)) != still_scarce


def test_only_extra_keys_give_way_to_other_buffers(rig, limit_memlock, waiting):
    limit_memlock(len(rig.buffer) + len(DATA))
    other = bytearray(len(DATA))
    with rig.holding(10, at=3 * MIB) as in_slice:
        rig.get()
        with rig.holding(MIB, at=MIB):
            read = rig.pool.submit(rig.client.get_into, rig.bucket, "key", other)
            wait_until(lambda: waiting, "a waiting request")
        read.result()
    assert other == DATA
    assert not rig.client.stats().fallbacks
    with pytest.raises(MemlockError), rig.client.register(bytearray(len(DATA) + 1)):
        pass
    assert is_valid(in_slice)


def test_a_request_that_fits_the_memlock_limit_alone_waits_for_the_others(
    rig, limit_memlock, waiting
):
    limit_memlock(len(rig.buffer) + len(DATA))
    buffers, released = [bytearray(len(DATA)) for _ in range(3)], threading.Event()
    read = partial(rig.client.get_into, rig.bucket, "key", version=rig.version)
    rig.client.put_bytes(rig.bucket, "longer", DATA + b"+")
    rig.handle = lambda call: released.wait(PATIENCE_SECONDS) and unplaced(call)
    reads = [rig.pool.submit(read, buffer) for buffer in buffers]
    try:
        wait_until(lambda: len(waiting) == 2 and rig.calls, "two waiting requests")
        longer = rig.client.head(rig.bucket, "longer")
        with pytest.raises(MemlockError):
            rig.client.get_into(rig.bucket, "longer", bytearray(longer.size), version=longer)
        assert len(waiting) == 2
    finally:
        released.set()
    assert [one.result() for one in reads] == [rig.version] * 3
    assert buffers == [DATA] * 3


def test_a_request_waits_for_no_memory_that_another_library_has_pinned(rig, limit_memlock, waiting):
    limit_memlock(len(rig.buffer))
    library.memlock_limit = lambda: GIB  # The fixture restores it.
    with pytest.raises(MemlockError):
        rig.client.get_into(rig.bucket, "key", bytearray(len(DATA)), version=rig.version)
    assert not waiting


def test_windows_leave_room_for_registered_buffers_and_other_libraries(
    rig, limit_memlock, monkeypatch
):
    limit_memlock(GIB)
    rig.client.get_into(rig.bucket, "key", bytearray(len(DATA)))  # Its saved key gives way.
    before = registry.lockable_bytes()
    monkeypatch.setattr(library, "pinned_bytes", lambda: region.registered_host_bytes() + MIB)
    rig.register(12 * MIB)
    assert registry.lockable_bytes() == before - 8 * MIB - MIB
    assert before == GIB - 4 * MIB
