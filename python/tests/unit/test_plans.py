"""How uploads are cut into parts, and how reads are joined into requests."""

import mmap
import random
from itertools import pairwise

import pytest

from objstore_rdma._buffers.memory import Memory
from objstore_rdma._transfer.batch import MAX_ENTRIES
from objstore_rdma._transfer.part_plan import plan_parts
from objstore_rdma._transfer.read_plan import Limits, plan_reads

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
PART_SIZE = 64 * MIB
TENSOR_SIZES = [64 * KIB, *(n * MIB for n in (1, 4, 5, 6, 8, 12, 16, 17, 31, 33, 64, 128))]
MAP_NORESERVE = 0x4000


@pytest.fixture(scope="module")
def space():
    """Addresses without contents."""
    return Memory.of(mmap.mmap(-1, GIB, flags=mmap.MAP_PRIVATE | MAP_NORESERVE), writable=True)


def cut(space, sizes):
    sources, at = [], 0
    for size in sizes:
        sources.append(space.slice(at, size))
        at += size
    return sources


def part_sizes(sources, parts):
    """Checks that the parts are the consecutive sources, byte for byte."""
    pieces = [piece for part in parts for piece in part]
    assert all(a.address + a.size == b.address for a, b in pairwise(pieces))
    assert pieces[0].address == next(source.address for source in sources if source.size)
    assert sum(piece.size for piece in pieces) == sum(source.size for source in sources)
    return [sum(piece.size for piece in part) for part in parts]


def checkpoints():
    """Yields the tensor sizes of 128 MiB: all equal, mixtures of those, and arbitrary ones."""
    rng = random.Random(72)
    choices = [[size] for size in TENSOR_SIZES]
    choices += [rng.sample(TENSOR_SIZES, rng.randint(2, 5)) for _ in range(150)]
    choices += [[int(2 ** rng.uniform(16, 27)) for _ in range(4)] for _ in range(150)]
    for sizes in choices:
        tensors, left = [], 128 * MIB
        while left:
            tensors.append(min(rng.choice(sizes), left))
            left -= tensors[-1]
        yield tensors


@pytest.mark.parametrize("layout", ["framed", "one header", "bare"])
def test_every_part_of_a_checkpoint_has_shards_for_rdma(space, layout):
    for tensors in checkpoints():
        sizes = {
            "framed": [n for size in tensors for n in (512, size, 437)],
            "one header": [80 * len(tensors), *tensors],
            "bare": tensors,
        }[layout]
        sources = cut(space, sizes)
        parts = plan_parts(sources, PART_SIZE)
        assert len(parts) <= 9, tensors
        for size, part in zip(part_sizes(sources, parts), parts, strict=True):
            assert 16 * MIB <= size <= (PART_SIZE if len(part) == 1 else 32 * MIB), tensors


def test_only_the_ends_of_a_large_tensor_are_copied(space):
    parts = plan_parts(cut(space, [512, GIB - MIB, 437]), PART_SIZE)
    assert [len(part) for part in parts] == [2, *[1] * 16, 2]


def test_parts_keep_the_limits_of_s3_and_part_size(space):
    rng = random.Random(3)
    for _ in range(300):
        part_size = rng.choice([5 * MIB, 7 * MIB, 10 * MIB, 33 * MIB, GIB])
        choices = [0, 1, MIB, 5 * MIB - 1, 5 * MIB, 9 * MIB, 16 * MIB, 70 * MIB]
        sources = cut(space, [*rng.choices(choices, k=rng.randrange(12)), 1])
        sizes = part_sizes(sources, plan_parts(sources, part_size))
        assert min(sizes) >= min(5 * MIB, sum(sizes))
        assert max(sizes) <= max(part_size, 10 * MIB)
    assert plan_parts([space.slice(0, 0)], PART_SIZE) == [[]]


@pytest.mark.parametrize("source_bytes", [30 * MIB, GIB])
def test_a_huge_object_has_at_most_10000_parts(space, source_bytes):
    sources = [space.slice(0, source_bytes)] * (400 * GIB // source_bytes)
    assert 5000 < len(plan_parts(sources, 5 * MIB)) <= 10_000


def plan(ranges, load_bytes=GIB):
    return plan_reads({"key": ranges}, PART_SIZE, Limits.of(load_bytes, None), read_gaps=True)


@pytest.mark.parametrize("size", [64 * KIB, MIB, 3 * MIB, 4 * MIB])
def test_small_tensors_and_their_headers_are_read_in_few_long_runs(space, size):
    targets = cut(space, [size] * (256 * MIB // size))
    windows = plan([(i * (size + 949), target) for i, target in enumerate(targets)])
    assert [len(window.runs["key"]) for window in windows] in ([1] * 4, [1] * 5)


@pytest.mark.parametrize(
    ("size", "gap", "joined"),
    [
        (MIB, 4 * KIB, True),
        (MIB, 4 * KIB + 1, False),
        (5 * MIB - 1, 1, True),
        (5 * MIB, 1, False),
        (5 * MIB, 0, True),
        (160, 10, True),
        (160, 11, False),
    ],
)
def test_only_short_gaps_between_small_ranges_are_read(space, size, gap, joined):
    (window,) = plan(list(zip([0, size + gap], cut(space, [size] * 2), strict=True)))
    assert (len(window.runs["key"]), window.size) == (2 - joined, 2 * size + gap * joined)


def test_only_long_ranges_and_their_long_parts_are_read_in_place(space):
    sizes = [40 * MIB - 1, 40 * MIB, 104 * MIB, 65 * MIB]
    windows = plan([(i * GIB, target) for i, target in enumerate(cut(space, sizes))])
    places = [[memory.size for memory, _ in window.places] for window in windows]
    assert places == [[40 * MIB], [64 * MIB], [40 * MIB], [64 * MIB], [40 * MIB - 1, MIB]]


def test_a_request_has_no_more_runs_than_a_batch_allows(space):
    targets = cut(space, [8] * (MAX_ENTRIES + 1))
    for step, runs in (8, [1]), (100, [MAX_ENTRIES, 1]):
        windows = plan([(i * step, target) for i, target in enumerate(targets)])
        assert [len(window.runs["key"]) for window in windows] == runs


@pytest.mark.parametrize(
    ("load", "lockable", "window", "held"),
    [
        (0, None, 16, 32),
        (64, None, 16, 32),
        (300, None, 32, 150),
        (1024, None, 64, 512),
        (10240, None, 64, 512),
        (10240, 1024, 64, 512),
        (10240, 100, 8, 50),
        (10240, 0, 1, 0),
    ],
)
def test_windows_shrink_for_a_small_load_or_memlock_limit(load, lockable, window, held):
    limits = Limits.of(load * MIB, lockable and lockable * MIB)
    assert (limits.window_bytes, limits.held_bytes) == (window * MIB, held * MIB)


@pytest.mark.parametrize("read_gaps", [False, True])
def test_any_ranges_get_their_bytes_and_few_others_are_read(read_gaps):
    rng = random.Random(8)
    objects = {key: rng.randbytes(80_000) for key in "ab"}
    skipped = 0
    for _ in range(200):
        ranges = {key: [] for key in objects}
        for own in ranges.values():
            at = 50
            for _ in range(rng.randint(0, 20)):
                at = max(0, at + rng.choice([-40, 0, 0, 1, 3, 9, 100]))
                own.append((at, Memory.allocate(rng.choice([0, 1, 31, 64, 300, 999, 3100]))))
                at += own[-1][1].size
            rng.shuffle(own)
        for window in plan_reads(ranges, 3000, Limits(1000, 2000, 0), read_gaps=read_gaps):
            scratch = bytearray(window.size)
            for key, runs in window.runs.items():
                for offset, length, at in runs:
                    scratch[at : at + length] = objects[key][offset : offset + length]
            for memory, at in window.places:
                memory.view[:] = scratch[at : at + memory.size]
            wanted = sum(memory.size for memory, _ in window.places)
            assert 0 < wanted <= window.size <= wanted + wanted // 32
            assert window.size <= (2000 if len(window.places) > 1 else 3000)
            skipped += window.size - wanted
        for key, own in ranges.items():
            assert all(memory.view == objects[key][at : at + memory.size] for at, memory in own)
    assert bool(skipped) == read_gaps
