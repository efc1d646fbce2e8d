"""When a read promises to revoke its key, when it does so, and what that costs other requests."""

import errno
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import (
    BatchEntry,
    Client,
    FallbackWarning,
    MemlockError,
    NotFoundError,
    RevocationError,
    _kept,
)
from objstore_rdma._verbs import library, region
from proxy import RAIL, Answer, Call, proxy

MIB = 1 << 20
DATA = random.Random(3).randbytes(2 * MIB)
PROMISE, WRITES = "x-objstore-direct-placement", "x-amz-rdma-writes"
DECLINED = b"<Error><Code>NotImplemented</Code><Reason>penalty</Reason></Error>"


class Rig:
    """A client with a registered buffer, behind a proxy that passes each token to `handle`."""

    def __init__(self, stack, cluster, bucket):
        self.bucket, self.calls, self.handle = bucket, [], Call.forward
        self.regions = set(region._registered)  # of other tests
        url = stack.enter_context(proxy(cluster.endpoints[0], self._serve))
        self.client = stack.enter_context(Client(url, devices=RAIL))
        self.version = self.client.put_bytes(bucket, "key", DATA)
        self.buffer = memoryview(bytearray(4 * MIB))
        self.registration = stack.enter_context(ExitStack())
        self.registration.enter_context(self.client.register(self.buffer))
        self.pool = stack.enter_context(ThreadPoolExecutor(4))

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

    @contextmanager
    def holding(self, size, at):
        """Keeps a read in flight during the block. It must then succeed at its first attempt."""
        arrived, released = threading.Event(), threading.Event()

        def hold(call):
            arrived.set()
            released.wait(PATIENCE_SECONDS)
            return call.forward()

        self.handle = hold
        read = self.pool.submit(self.get, size, at)
        assert arrived.wait(PATIENCE_SECONDS)
        self.handle = Call.forward
        try:
            yield self.calls[-1]
        finally:
            released.set()
        read.result()
        assert self.client.stats().retries == 0

    def pinned(self):
        return sum(r._size for r in region._registered - self.regions)

    def await_waiters(self, count):
        (kept,) = self.client._local.transport.registry._buffers
        wait_until(lambda: len(kept._changed._waiters) == count, "waiting requests")


@pytest.fixture
def rig(cluster, bucket):
    with ExitStack() as stack:
        rig = Rig(stack, cluster, bucket)
        yield rig
    assert rig.pinned() == 0


@pytest.fixture
def limit_memlock(rig, monkeypatch):
    """The emulated device pins nothing, so this counts as the kernel does."""
    create = library.create

    def limit(size):
        def limited(name, *arguments):
            if name.startswith("ibv_reg_mr") and rig.pinned() + arguments[2] > size:
                raise library.failure(name, errno.ENOMEM)
            return create(name, *arguments)

        monkeypatch.setattr(library, "create", limited)
        monkeypatch.setattr(library, "_memlock_limit", lambda: size)

    return limit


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
    (rail,) = rig.client._local.transport.rails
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
        rig.handle = Call.forward
        shared = rig.get(1)
        rig.handle = reporting(writes)
        assert is_valid(read()) == (writes == "ended")
        assert is_valid(shared)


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
    rig.handle = Call.forward
    calls += [rig.get(), rig.get()]
    assert [PROMISE in call.headers for call in calls] == [True, False, False, True]
    assert [is_valid(call) for call in calls] == [False, True, True, True]


def test_confirmed_reads_stop_registering_whatever_their_pattern(rig, monkeypatch):
    places = [(2 * MIB - i, i) for i in range(6)]
    calls = [rig.get(*place) for place in places]
    assert len(set(map(key_of, calls))) == 5  # the last two use the shared key
    assert rig.pinned() == 3 * len(rig.buffer)
    with monkeypatch.context() as patch:
        patch.setattr(library, "create", pytest.fail)
        assert [key_of(rig.get(size - 9, at)) for size, at in places] == [*map(key_of, calls)]
    assert all(PROMISE in call.headers for call in rig.calls)

    rig.handle = reporting("open")
    rig.get(*places[0])  # which makes room
    rig.handle = Call.forward
    assert key_of(rig.get(*places[-1])) != key_of(calls[-1])


def test_a_large_read_revokes_without_waiting_for_others(rig):
    with rig.holding(MIB, at=MIB) as large, rig.holding(10, at=2 * MIB) as small:
        rig.handle = reporting("open")
        assert [*map(is_valid, (rig.get(), large, small))] == [False, True, True]


def test_a_shared_key_is_revoked_when_its_other_users_have_finished(rig, monkeypatch):
    monkeypatch.setattr(_kept, "_MAX_KEYS", 0)
    with rig.holding(10, at=2 * MIB) as other:
        rig.handle = reporting("open")
        valid_on_return = rig.pool.submit(lambda: rig.get() and is_valid(other))
        rig.await_waiters(1)
        rig.handle = Call.forward
        assert not is_valid(rig.get(10, at=3 * MIB))  # it neither waits nor prolongs the wait
        assert is_valid(other)
    assert not valid_on_return.result()
    assert key_of(rig.get()) == key_of(rig.get(10, at=3 * MIB))


def test_an_interrupted_wait_revokes_at_once(rig, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    transport = rig.client._local.transport
    (kept,) = transport.registry._buffers
    other = kept.acquire(*transport.rails, kept.memory, relaxed=True, private=False)
    monkeypatch.setattr(kept._changed, "wait", interrupt)
    rig.handle = reporting("open")
    with pytest.raises(KeyboardInterrupt):
        rig.get(10)
    assert not is_valid(*rig.calls)
    rig.handle = Call.forward
    replacement = rig.get(10)
    kept.release(other, revoke=True)
    assert key_of(rig.get(10)) == key_of(replacement)


def test_the_end_of_a_registration_fails_no_read(rig):
    with rig.holding(MIB, at=0), rig.holding(10, at=MIB):
        rig.registration.close()
    assert rig.pinned() == 0


def test_a_memlock_limit_that_fits_only_the_buffer_fails_no_read(rig, limit_memlock):
    limit_memlock(len(rig.buffer))
    with rig.holding(MIB, at=MIB):
        rig.handle = reporting("open")
        reads = [rig.pool.submit(rig.get)]
        rig.await_waiters(1)
        reads.append(rig.pool.submit(rig.get, at=2 * MIB))
        rig.await_waiters(2)
    for read in reads:
        read.result()
    assert [PROMISE in call.headers for call in rig.calls] == [True] * 3
    assert not rig.client.stats().fallbacks


def test_a_read_that_cannot_register_a_private_key_uses_the_shared_one(cluster, rig):
    cluster.client_faults(f"nopin any {errno.EIO} 1")
    assert key_of(rig.get()) == key_of(rig.get(10)) != key_of(rig.get())


def test_private_keys_give_way_to_other_buffers(rig, limit_memlock):
    limit_memlock(len(rig.buffer) + len(DATA))
    rig.get()
    other = bytearray(len(DATA))
    with rig.holding(MIB, at=MIB):
        read = rig.pool.submit(rig.client.get_into, rig.bucket, "key", other)
        rig.await_waiters(1)
    read.result()
    assert other == DATA
    with pytest.raises(MemlockError), rig.client.register(bytearray(len(DATA) + 1)):
        pass
