"""Versions, processes, and the cost of reading."""

import io
import multiprocessing
import os
import pickle
import random
import subprocess
import sys
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import pytest
import torch
from s3fs.utils import FileExpired

from objstore_rdma import Client
from objstore_rdma._fsspec.readahead import ReadAhead
from objstore_rdma._net.transport import Transport

KIB, MIB = 1 << 10, 1 << 20


@pytest.fixture
def transfers(monkeypatch):
    """The address and size of each request's memory."""
    seen, original = [], Transport.transfer

    def transfer(self, job, request, *args, **kwargs):
        seen.append((request.memory.address, request.memory.size))
        return original(self, job, request, *args, **kwargs)

    monkeypatch.setattr(Transport, "transfer", transfer)
    return seen


def test_large_reads_are_split_and_not_copied(fs, plain, path, transfers):
    data, tensor = os.urandom(12 * MIB), torch.empty(3 * MIB)
    plain.pipe(path, data)
    with fs.open(path) as file:
        assert file.readinto(tensor.numpy()) == len(data)
    assert tensor.numpy().tobytes() == data
    assert sorted(transfers) == [(tensor.data_ptr() + at, 6 * MIB) for at in (0, 6 * MIB)]
    tracemalloc.start()
    try:
        assert fs.cat_file(path) == data
        assert tracemalloc.get_traced_memory()[1] < 1.5 * len(data)
    finally:
        tracemalloc.stop()


def test_small_tensors_and_ranges_share_requests(fs, path, transfers):
    tensors = [torch.rand(1000) for _ in range(500)]
    with fs.open(path, "wb") as file:
        torch.save(tensors, file)
    transfers.clear()
    with fs.open(path) as file:
        assert all(map(torch.equal, torch.load(file), tensors))
    assert len(transfers) < 10
    data, starts = fs.cat(path), range(0, MIB, 20_000)
    transfers.clear()
    found = fs.cat_ranges([path] * len(starts), starts, [start + 99 for start in starts])
    assert found == [data[start : start + 99] for start in starts]
    assert len(transfers) == 1


@pytest.mark.parametrize("seed", range(3))
def test_read_ahead_is_correct_and_bounded_for_any_pattern(seed):
    rng = random.Random(seed)
    data, fetched = rng.randbytes(MIB + 1) * 40, []

    def fill(start, *views):
        for view in views:
            view[:] = memoryview(data)[start : start + len(view)]
            fetched.append(len(view))
            start += len(view)

    ahead, model, asked = ReadAhead(fill, len(data), 50 * MIB), io.BytesIO(data), 0
    for _ in range(400):
        at = rng.choice([model.tell(), model.tell() - 5000, rng.randrange(len(data))]) % len(data)
        size = min(int(2 ** rng.uniform(0, 22)), len(data) - model.seek(at))
        ours, theirs = rng.choice([(ahead.read, model.read), (ahead.read_line, model.readline)])
        assert ours(at, size) == theirs(size)
        asked += model.tell() - at
        assert sum(fetched) <= 5 * asked + len(fetched) * 2 * MIB
        assert sum(len(block.data) for block in ahead._blocks) <= 50 * MIB


def fetches(size, reads, block_size=50 * MIB):
    """Returns the bytes of each request for these (position, length)."""
    lengths = []
    ahead = ReadAhead(lambda _, *views: lengths.append(sum(map(len, views))), size, block_size)
    for at, length in reads:
        ahead.read_into(at, memoryview(bytearray(length)))
    return lengths


def random_rows(size, count):
    rng = random.Random(1)
    return [(rng.randrange(size // 4096) * 4096, 4096) for _ in range(count)]


@pytest.mark.parametrize(
    ("size", "reads"),
    [
        (40 * MIB, random_rows(40 * MIB, 1500)),
        (48 * MIB, [(at, 512) for at in range(0, 48 * MIB, 200 << 10)]),
        (48 * MIB, [(at, 512) for at in range(48 * MIB - 512, 0, -200 << 10)]),
        (100 * MIB, random_rows(100 * MIB, 3000)),
    ],
    ids=["rows", "forwards", "backwards", "a larger block_size"],
)
def test_small_reads_that_jump_share_requests_and_fetch_nothing_twice(size, reads):
    lengths = fetches(size, reads, max(size, 50 * MIB))
    assert len(lengths) <= 12 + size // (2 * MIB)
    assert sum(lengths) <= size


@pytest.mark.parametrize(
    ("member", "requests"), [(KIB, 5), (16 * KIB, 5), (150 * KIB, 5), (MIB, 7)]
)
def test_the_headers_of_a_tar_file_share_requests(member, requests):
    size, reads = 24 * MIB, [(0, 512)]
    for at in range(512 + member, size - 512, 512 + member):
        reads += [(at - 1, 1), (at, 512)]
    lengths = fetches(size, reads)
    assert len(lengths) <= requests
    assert sum(lengths) <= size


def test_a_skip_earns_no_more_than_a_request_is_worth():
    assert max(fetches(40 * MIB, [(0, 512), (2 * MIB - 512, 512)])) < 2.1 * MIB


def test_isolated_and_distant_reads_fetch_little():
    assert fetches(40 * MIB, random_rows(40 * MIB, 3)) == [MIB // 8] * 3
    assert max(fetches(100 << 30, random_rows(100 << 30, 200))) == MIB // 8


def test_the_headers_between_large_reads_fetch_little():
    reads = []
    for at in range(0, 80 * MIB, 8 * MIB):
        reads += [(at + 8 * MIB - 64, 64), (at + MIB, 64), (at + 2 * MIB, 3 * MIB)]
    assert sum(fetches(80 * MIB, reads)) <= 10 * (3 * MIB + 3 * MIB // 8)


def test_a_tensor_and_the_next_header_share_a_round_trip():
    calls = []
    ahead = ReadAhead(lambda start, *_: calls.append(start), 30 * MIB, 50 * MIB)
    for at in range(0, 30 * MIB, 3 * MIB):
        ahead.read_into(at, memoryview(bytearray(64)))
        ahead.read_into(at + 64, memoryview(bytearray(3 * MIB - 64)))
    assert len(calls) == 11


def test_a_cached_listing_does_not_cut_a_read_short(fs, plain, path):
    fs.pipe(path, b"old")
    fs.ls(fs._parent(path))
    plain.pipe(path, b"much longer")
    with fs.open(path, size=3) as file:
        assert (file.read(), file.info()["size"]) == (b"much longer", 11)
    assert fs.cat_file(path, start=-6, end=-2) == b"long"


def test_a_get_of_several_files_survives_changes_after_their_lookup(
    fs, plain, path, tmp_path, monkeypatch
):
    def head_batch(*args, original=Client.head_batch):
        found = original(*args)
        plain.pipe({f"{path}/{name}": data for name, data in later.items()})
        return found

    later = {"grows": b"much longer", "shrinks": b"a", "appears": b"new"}
    plain.pipe({f"{path}/grows": b"old", f"{path}/shrinks": b"old"})
    monkeypatch.setattr(Client, "head_batch", head_batch)
    fs.get([f"{path}/{name}" for name in later], f"{tmp_path}/")
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == later
    with pytest.raises(FileNotFoundError):
        fs.get([f"{path}/grows", f"{path}/missing"], f"{tmp_path}/")
    assert not (tmp_path / "missing").exists()


def test_an_open_file_never_mixes_versions(fs, path):
    fs.pipe(path, b"a" * MIB)
    with fs.open(path) as file:
        assert file.read(1) == b"a"
        fs.pipe(path, b"b" * MIB)
        for copy in (file, pickle.loads(pickle.dumps(file))):
            assert copy.tell() == 1
            with pytest.raises(FileExpired):
                copy.read()


def test_plain_s3fs_recognizes_a_replaced_object(plain, path):
    """It looks for AWS's spelling "pre-conditions" in the node's message."""
    plain.pipe(path, b"old")
    with plain.open(path) as file:
        plain.pipe(path, b"new")
        with pytest.raises(FileExpired):
            file.read()


def test_every_read_honours_the_version(connect, bucket, tmp_path):
    fs, path = connect(version_aware=True), f"{bucket}/key"
    fs.make_bucket_versioned(bucket)
    with fs.open(path, "wb") as file:
        file.write(b"first")
    opened, old = fs.open(path), f"{path}?versionId={file.version_id}"
    fs.pipe(path, b"the second")
    fs.get_file(old, tmp_path / "copy")
    fs.get([old] * 12, [str(tmp_path / str(i)) for i in range(12)])
    assert {
        opened.read(),
        fs.open(old).read(),
        fs.open(path, version_id=file.version_id).read(),
        fs.cat_file(path, file.version_id),
        *fs.cat_ranges([old], 0, 99),
        *(copy.read_bytes() for copy in tmp_path.iterdir()),
    } == {b"first"}


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_uses_what_it_inherits_but_not_its_parents_upload(fs, plain, path):
    data = os.urandom(MIB)
    fs.pipe(path, data)

    def child():
        assert reader.read() == data[1:]
        assert fs.ls(fs._parent(path)) == [path]
        fs.pipe(f"{path}.child", b"child")
        with pytest.raises(OSError, match="fork"):
            writer.write(b"child")
        writer.close()

    with fs.open(path) as reader, fs.open(f"{path}.parent", "wb") as writer:
        writer.write(reader.read(1))
        process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
        process.start()
        process.join(60)
        assert process.exitcode == 0
        assert fs.ls(fs._parent(path)) == [path, f"{path}.child"]
        writer.write(reader.read())
    assert plain.cat(f"{path}.parent") == data


def test_a_new_process_reads_a_pickled_file_and_saves_at_exit(fs, path):
    script = """if True:
        import atexit, pickle, sys
        file = pickle.load(sys.stdin.buffer)
        forgotten = file.fs.open(file.path, "wb")
        atexit.register(file.fs.pipe, file.path + ".copy", file.read())
    """
    fs.pipe(path, b"good")
    pickled = pickle.dumps(fs.open(path))
    command = [sys.executable, "-c", script]
    child = subprocess.run(command, input=pickled, capture_output=True, check=False)
    assert (child.returncode, b"still open at exit" in child.stderr) == (0, True)
    assert fs.cat(path) == fs.cat(f"{path}.copy") == b"good"


def test_threads_share_a_new_file_system(connect, path):
    fs = connect()

    def round_trip(i):
        fs.write_text(f"{path}{i}", str(i) * 10_000)
        return fs.read_text(f"{path}{i}") == str(i) * 10_000

    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(round_trip, range(8)))
