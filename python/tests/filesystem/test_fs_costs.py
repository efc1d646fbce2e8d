"""Small operations need no more requests, bytes or memory than with s3fs."""

import os
import tracemalloc
from contextlib import ExitStack

import pytest
from fsspec.callbacks import Callback

from objstore_rdma._fsspec.sinks import ClientSink
from objstore_rdma._rdma.staging import StagingPool
from objstore_rdma._stats import Counters
from objstore_rdma._transfer import part_writer
from objstore_rdma._verbs import library

KIB, MIB = 1 << 10, 1 << 20


class Progress(Callback):
    def __init__(self):
        super().__init__()
        self.files = []

    def branched(self, *_, **__):
        self.files.append(Callback())
        return self.files[-1]


@pytest.fixture
def moved(monkeypatch):
    """The bytes of object data that each request has carried."""
    amounts, original = [], Counters.add

    def add(self, name, amount, *reason):
        if name != "retries":
            amounts.append(amount)
        return original(self, name, amount, *reason)

    monkeypatch.setattr(Counters, "add", add)
    return amounts


@pytest.mark.parametrize(("size", "requests"), [(0, 1), (256 * KIB, 1), (300 * KIB, 2)])
def test_cat_and_get_read_each_byte_once(recorded, plain, path, tmp_path, moved, size, requests):
    (fs, calls), data = recorded, os.urandom(size)
    plain.pipe(path, data)
    assert fs.cat(path) == data
    fs.get_file(path, tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == data
    assert (len(calls), sum(moved)) == (2 * requests, 2 * size)


def test_a_missing_key_costs_one_request(recorded, path):
    fs, calls = recorded
    with pytest.raises(FileNotFoundError):
        fs.cat(path)
    assert len(calls) == 1


def test_a_listed_small_file_costs_one_request(recorded, plain, path):
    (fs, calls), files = recorded, {f"{path}/{i}": os.urandom(100 << i) for i in range(10)}
    plain.pipe(files)
    names = fs.ls(path)
    calls.clear()
    assert {name: fs.open(name).read() for name in names} == files
    assert len(calls) == len(files)


@pytest.mark.parametrize(
    ("sizes", "memlock", "requests"),
    [
        ([0, 0], None, 2),
        ([0, *(100 << i for i in range(12))], None, 2),
        ([MIB] * 5, None, 3),
        ([1, 2 * MIB, 1], None, 4),
        ([200 * KIB] * 3 + [MIB], 4 * MIB, 5),
    ],
    ids=["empty", "small", "two batches", "beside a large one", "a low memlock limit"],
)
def test_the_small_files_of_a_get_share_requests(
    recorded, plain, path, tmp_path, moved, monkeypatch, sizes, memlock, requests
):
    monkeypatch.setattr(library, "memlock_limit", lambda: memlock)
    (fs, calls), files = recorded, {str(i): os.urandom(size) for i, size in enumerate(sizes)}
    plain.pipe({f"{path}/{name}": data for name, data in files.items()})
    moved.clear()
    fs.get([f"{path}/{name}" for name in files], f"{tmp_path}/", callback=(progress := Progress()))
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == files
    assert (len(calls), sum(moved)) == (requests, sum(sizes))
    assert progress.value == progress.size == len(files)
    assert sorted((c.value, c.size) for c in progress.files) == sorted((n, n) for n in sizes)


def test_the_store_copies_what_precedes_an_append(fs, path, moved, monkeypatch):
    path, data = f"{path} +%ü?", os.urandom(11 * MIB)
    fs.pipe_file(path, data)
    moved.clear()
    monkeypatch.setattr(part_writer, "part_limit", lambda *_: 6 * MIB)
    for more in (b"", b"first", b"second"):
        with fs.open(path, "ab") as file:
            file.write(more)
    assert sum(moved) == len(b"firstsecond")
    assert fs.cat_file(path) == data + b"firstsecond"


def test_small_writes_are_collected_in_a_bounded_buffer(fs, path, monkeypatch):
    sizes, original = [], ClientSink.write

    def write(sink, pieces):
        sizes.append(sum(piece.size for piece in pieces))
        original(sink, pieces)

    monkeypatch.setattr(ClientSink, "write", write)
    data = os.urandom(3 * MIB)
    with fs.open(path, "wb") as file:
        for at in range(0, len(data), 50):
            file.write(data[at : at + 50])
    assert len(sizes) <= 10
    assert max(sizes) <= 2 * MIB + 50
    assert fs.cat(path) == data


def test_an_open_small_file_holds_only_its_bytes(fs, path, monkeypatch):
    data = bytes(200 * KIB)
    fs.pipe(path, b"")
    with ExitStack() as files, monkeypatch.context() as patch:
        patch.delattr(StagingPool, "take")
        tracemalloc.start()
        try:
            for i in range(10):
                files.enter_context(fs.open(f"{path}{i}", "wb")).write(data)
            assert tracemalloc.get_traced_memory()[0] < 10 * 1.25 * len(data)
        finally:
            tracemalloc.stop()
