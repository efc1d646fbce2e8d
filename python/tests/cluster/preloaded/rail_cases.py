"""The verbs layer without a server, on the devices that test_preloaded.py describes."""

import contextlib
import errno
import json
import multiprocessing
import os
import random
import resource
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import open_files, wait_until
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._verbs import connection, fork, library, open_rails, port, region
from objstore_rdma.errors import (
    FallbackWarning,
    MemlockError,
    RDMAUnavailableError,
    RevocationError,
)

pytestmark = pytest.mark.filterwarnings("error::objstore_rdma.errors.FallbackWarning")

FABRIC = Path(os.environ["RDMA_DOUBLE_DIR"])
ANSWER = (
    b"objrc1:00000003:000102030405060708090a0b0c0d0e0f:"
    b"00000000000000000000ffff0a000001:0000:000012:000001:0400:08"
)


def faults(*lines):
    (FABRIC / "next").write_text("\n".join(lines) + "\n")
    (FABRIC / "next").replace(FABRIC / "faults")


def open_contexts():
    """The device's nodes are /dev/null."""
    return open_files().count(os.devnull)


@pytest.fixture
def closing():
    """Closes objects after the test, and checks that no device context is left."""
    before = open_contexts()
    with contextlib.ExitStack() as stack:
        yield lambda item: stack.enter_context(contextlib.closing(item))
        faults()
    assert open_contexts() == before
    assert (FABRIC / "violations").read_text() == ""


@pytest.fixture
def rails(closing):
    return lambda *args, **options: [closing(rail) for rail in open_rails(*args, **options)]


@pytest.fixture
def rail(rails):
    return rails("dual:1")[0]


def in_child(function):
    child = multiprocessing.get_context("fork").Process(target=function, daemon=True)
    child.start()
    child.join(120)
    assert child.exitcode == 0


def token_of(rail, memory):
    with contextlib.closing(rail.register(memory, writable=True)) as registered:
        return [int(field, 16) for field in rail.dc_token(registered).split(":")]


def test_usable_ports_are_listed_best_first(rails):
    assert [(r.name, r.address, r.has_dc, r.gbps) for r in rails()] == [
        ("dual:2", "10.2.0.1", True, 400),
        ("dual:1", "10.1.0.1", True, 100),
        ("plain:1", "fd00::2", False, 100),
        ("ib:1", None, True, 100),
        ("virtual:1", None, True, 100),
    ]


@pytest.mark.parametrize(
    ("devices", "near", "addresses"),
    [
        (["dual"], ["10.1.0.2"], ["10.1.0.2", "10.2.0.1"]),
        (["dual/1"], ["fd00::9"], ["fd00::1"]),
        (["[FD00:0::2]", "::ffff:10.1.0.2"], [], ["10.1.0.2", "fd00::2"]),
        ("dual:2, 10.2.0.1", [], ["10.2.0.1"]),
    ],
)
def test_ports_and_addresses_can_be_chosen(rails, devices, near, addresses):
    assert [rail.address for rail in rails(devices, near=near)] == addresses


@pytest.mark.parametrize(
    ("devices", "options", "message"),
    [
        ("unplugged", {}, "port is down"),
        ("bare", {}, "give the port an IP address"),
        ("dual:3", {}, "found no dual:3 .*dual:2"),
        ("10.9.9.9", {}, "10.2.0.1, not 10.9.9.9"),
        ("plain", {"transport": "dc"}, "transport='rc'"),
        ("ib", {"pkey": 0x13}, "partition 0x0013 .*0x8012"),
        ("dual:x", {}, "is not like"),
        ("dual", {"traffic_class": 256}, "0 to 255"),
    ],
)
def test_an_unusable_choice_is_explained(rails, devices, options, message):
    with pytest.raises((RDMAUnavailableError, ValueError), match=message):
        rails(devices, **options)


def test_a_named_device_is_not_left_out_silently(rails):
    with pytest.warns(FallbackWarning, match="found no typo .*unplugged:1: the port is down"):
        assert len(rails(["plain", "typo", "unplugged"])) == 1


SERVER_CLASS = {"x-amz-rdma-traffic-class": "106", "x-amz-rdma-service-level": "3"}


@pytest.mark.parametrize(
    ("device", "options", "headers", "want"),
    [
        ("plain", {}, SERVER_CLASS, {"GID": "fd00::2", "TrafficClass": 106, "SL": 3}),
        ("dual:2", {"traffic_class": 0}, SERVER_CLASS, {"Port": 2, "TrafficClass": 0, "SL": 3}),
        ("ib", {}, {"x-amz-rdma-service-level": "17"}, {"PKey": 0x8012, "GRH": False, "SL": 0}),
        ("ib", {"pkey": 0xFFFF}, {"x-amz-rdma-grh": "1"}, {"PKey": 0x7FFF, "GRH": True}),
        ("virtual", {"service_level": 2}, {}, {"LID": 6, "GRH": True, "SL": 2}),
    ],
)
def test_a_connection_takes_the_right_path(rails, closing, device, options, headers, want):
    end = closing(rails(device, **options)[0].create_connection())
    end.accept(ANSWER[:48] + end.offer[6:], headers)
    local = json.loads((FABRIC / "connects").read_text().splitlines()[-1])["Local"]
    assert {name: local[name] for name in want} == want
    assert bool(end.offer_headers) == (device == "virtual")


def test_a_connection_refuses_more_than_it_offered(rail, closing):
    for ending in [b"0800:08", b"0400:11"]:
        with pytest.raises(RDMAUnavailableError, match="offered 1024 and 16"):
            closing(rail.create_connection()).accept(ANSWER[:-7] + ending, {})


@pytest.mark.parametrize(("limit", "offered"), [(0, 1), (16, 16), (128, 128), (256, 255)])
def test_a_connection_offers_the_adapters_limit_for_reads(rail, closing, limit, offered):
    rail._device.attributes.max_qp_rd_atom = limit
    assert int(closing(rail.create_connection()).offer[-2:], 16) == offered


def test_fuzzed_answers_are_refused_or_read_exactly():
    rng = random.Random(1)
    accepted = 0
    for _ in range(2000):
        at = rng.randrange(len(ANSWER) + 1)
        noise = bytes(rng.choices(b"01fF:_+- x\n\xff", k=rng.randrange(3)))
        body = ANSWER[:at] + noise + ANSWER[at + 1 :]
        with contextlib.suppress(RDMAUnavailableError):
            answer = connection.Answer.parse(body)
            assert b"objrc1:%08x:%032x:%032x:%04x:%06x:%06x:%04x:%02x" % answer == body.lower()
            assert answer.mtu_bytes in (256, 1024)
            accepted += 1
    assert accepted


def test_a_write_that_never_arrives_is_an_error(rail, closing, monkeypatch):
    monkeypatch.setattr(connection, "ARRIVAL_SECONDS", 0)
    end = closing(rail.create_connection())
    for _ in range(10):  # a receive that is left over must not fill the queue
        end.expect()
    with pytest.raises(RDMAUnavailableError, match="did not arrive"):
        end.arrived()


def test_a_rail_follows_its_port(rails):
    (rail,) = rails("ib")
    faults("down any 0 -1 ib")
    assert not rail.is_active()
    faults("lid any 9 -1 ib")
    assert rail.is_active()
    assert token_of(rail, Memory.allocate(1))[3] == 9


def test_a_rail_takes_another_address_unless_its_own_was_named(rail, rails, monkeypatch):
    (named,), gid = rails("10.1.0.1"), port.Port._gid
    with monkeypatch.context() as patch:
        lost = rail._source.gid
        patch.setattr(port.Port, "_gid", lambda *args: None if gid(*args) == lost else gid(*args))
        assert (rail.is_active(), rail.address, named.is_active()) == (True, "10.1.0.2", False)
        assert rail.dc_token(None).endswith("0a010002")
    assert (rail.is_active(), rail.address, named.is_active()) == (True, "10.1.0.1", True)


def test_a_rail_can_be_closed_before_its_regions_and_connections(rail, closing):
    memory = Memory.allocate(1)
    closing(rail.register(memory, writable=True))
    end = rail.create_connection()
    rail.close()
    end.expect()
    end.close()
    for use in [end.expect, rail.create_connection, lambda: rail.register(memory, writable=True)]:
        with pytest.raises(RDMAUnavailableError, match="closed"):
            use()


def test_io_addresses_neither_overlap_nor_overflow():
    windows = region._Windows()
    windows._next = region._WINDOWS - 4
    memory = Memory(0xFF_FFFF_FFFF_F123, 5 << 30, memoryview(b""), readonly=True)
    low, middle, high = sorted(windows.place(memory) for _ in range(3))
    assert low > 0
    assert min(middle - low, high - middle, (1 << 63) - high) >= memory.size
    assert {address % (1 << 32) for address in (low, middle, high)} == {0xFFFF_F123}


def test_each_registration_of_a_buffer_has_another_address(rail):
    memory = Memory.allocate(100)
    assert len({token_of(rail, memory)[0] for _ in range(10)}) == 10


def test_a_token_stays_inside_its_region(rail, closing):
    memory = Memory.allocate(100)
    registered = closing(rail.register(memory.slice(10, 50), writable=True))
    for start in (9, 11):
        with pytest.raises(ValueError, match="outside"):
            rail.dc_token(registered, memory.slice(start, 50))


def test_a_buffer_is_released_only_if_its_key_is_revoked(rail):
    buffer = bytearray(10)
    revoked = rail.register(Memory.of(buffer, writable=True), writable=True)
    revoked.close()
    buffer.append(0)
    stuck = rail.register(Memory.of(buffer, writable=True), writable=True)
    faults(f"nounpin any {errno.EIO} 1")
    for _ in range(2):
        with pytest.raises(RevocationError):
            stuck.close()
    del stuck
    with pytest.raises(BufferError):
        buffer.append(0)


@pytest.mark.parametrize(("kib", "error"), [(64, errno.ENOMEM), (0, errno.EPERM)])
def test_a_low_memlock_limit_is_explained(closing, monkeypatch, kib, error):
    def limited():
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (kib << 10, kib << 10))
        (rail,) = open_rails("dual:1")
        faults(f"nopin any {error} -1")
        with pytest.raises(MemlockError, match=f"needs 1024 KiB.*limit is {kib} KiB.*ulimit"):
            rail.register(Memory.allocate(1 << 20), writable=True)
        for use in [open_rails, rail.create_connection]:
            with pytest.raises(MemlockError, match=r"Docker.*systemd.*Slurm"):
                use()

    monkeypatch.setattr(library, "_CAP_IPC_LOCK", 63)  # one that even root lacks
    in_child(limited)


def test_a_child_leaves_inherited_objects_alone(rails, closing, monkeypatch):
    monkeypatch.setattr(fork, "endangers_regions", lambda: False)
    (rail,) = rails("dual:1")
    memory = Memory.allocate(4 << 20)
    registered = closing(rail.register(memory, writable=True))
    end = closing(rail.create_connection())
    childs_address = multiprocessing.RawValue("Q")

    def child():
        childs_address.value = token_of(open_rails("dual:1")[0], memory)[0]
        memory.view[0] = 1
        library.function = pytest.fail
        for use in [end.expect, rail.create_connection, lambda: token_of(rail, memory)]:
            with pytest.raises(RDMAUnavailableError, match="before fork"):
                use()
        for inherited in (registered, end, rail):
            inherited.close()

    in_child(child)
    assert token_of(rail, memory)[0] != childs_address.value
    assert memory.view[0] == 0


@pytest.fixture
def old_kernel_rail(rails, monkeypatch):
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(["", "", "5.4.0-216", "", ""]))
    return rails("dual:1")[0]


def test_on_an_old_kernel_a_fork_waits_for_regions(old_kernel_rail):
    registered = old_kernel_rail.register(Memory.allocate(1), writable=True)

    def finish_request():
        wait_until(lambda: fork.gate._forking)
        registered.close()

    def child():
        assert registered not in region._registered

    with ThreadPoolExecutor() as pool:
        finished = pool.submit(finish_request)
        in_child(child)
        finished.result()
    with pytest.raises(RDMAUnavailableError, match="stays registered"):
        old_kernel_rail.register(Memory.allocate(1), writable=True, lasting=True)


def test_a_fork_that_cannot_wait_fails_the_read(old_kernel_rail, monkeypatch):
    monkeypatch.setattr(fork, "MAX_WAIT_SECONDS", 0)
    registered = old_kernel_rail.register(Memory.allocate(1), writable=True)
    in_child(os.getpid)
    with pytest.raises(RDMAUnavailableError, match="forked during a read"):
        registered.close()
