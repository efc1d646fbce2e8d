"""Random programs give the same results, exception types and stored bytes as with s3fs.

Two differences are intended. Where an exception leaves a file's own `with` block, s3fs's side skips
that write. And s3fs runs without its cache of listings, which would hide the second writer's files.
test_fs_stops.py compares programs that stop.
"""

import gzip
import io
import json
import pickle
import queue
import random
import signal
import tarfile
import zipfile
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
import pytest

from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

NAMES = ["a", "b c+%ü.txt", "dir/c", "dir/sub/d"]


def write(fs, rng, path, _):
    mode = rng.choice(["wb", "ab", "xb"])
    with fs.open(path, mode) as file:
        if mode == "xb":
            file.write(b"x")  # s3fs ignores the mode of an empty file
        return [file.write(content(rng)) for _ in range(rng.randrange(3))], file.tell()


def content(rng):
    return rng.randbytes(rng.choices([0, 1, 500, 9000, 300_000, 5_500_000], [4] * 5 + [1])[0])


def dump(fs, rng, path):
    """Writes through a library, and leaves the file to its finalizer."""
    data, kind = content(rng), rng.randrange(7)
    if kind == 0:
        pickle.dump(data, fs.open(path, "wb"))
    elif kind == 1:
        np.save(fs.open(path, "wb"), np.frombuffer(data, "u1"))
    elif kind == 2:
        json.dump(list(data[:999]), fs.open(path, rng.choice("wa")))
    elif kind == 3:
        fs.open(path, "wb", compression="bz2").write(data[:9000])
    elif kind == 4:
        with zipfile.ZipFile(fs.open(path, "wb"), "w") as archive:
            archive.writestr(zipfile.ZipInfo("member"), data)
    elif kind == 5:
        with tarfile.open(fileobj=fs.open(path, "wb"), mode="w") as archive:
            member = tarfile.TarInfo("member")
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    else:
        io.BufferedWriter(gzip.GzipFile("", "wb", 1, fs.open(path, "wb"), 0)).write(data)


def unclosed(fs, rng, path, _):
    dump(fs, rng, path)
    return fs.cat_file(path)


def survive(fs, rng, path, _):
    """An exception passes, but does not leave the file's own block."""
    closer = rng.choice(["except", "finally", "finalizer", "emergency"])

    def program():
        file = fs.open(path, "wb")
        file.write(content(rng))
        try:
            raise queue.Empty
        except queue.Empty:
            if closer != "except":
                raise
            file.close()
        finally:
            if closer == "finally":
                file.close()

    try:
        signal.raise_signal(signal.SIGINT) if closer == "emergency" else program()
    except KeyboardInterrupt:
        dump(fs, rng, path)
    except queue.Empty:
        pass
    return fs.cat_file(path)


def cut_short(fs, rng, path, _):
    def stop(_):
        signal.raise_signal(signal.SIGINT)

    with suppress(KeyError, KeyboardInterrupt):
        if rng.random() < 0.3:
            json.dump([1, object()], fs.open(path, "w"), default=stop)
        wrap = rng.choice([closing, io.BufferedWriter])
        with wrap(fs.open(path, rng.choice(["wb", "ab"]))) as file:
            file.write(content(rng))
            raise KeyError
    if isinstance(fs, ObjstoreFileSystem):
        with suppress(KeyError), fs.open(path, "wb") as file:
            file.write(content(rng))
            raise KeyError
    return fs.cat_file(path)


def transaction(fs, rng, path, _):
    with suppress(KeyError), fs.transaction:
        fs.write_text(path, str(rng.random()))
        if rng.random() < 0.5:
            raise KeyError
    return fs.cat_file(path)


def jump(fs, rng, path, _):
    with fs.open(path) as file:
        places = [(rng.randrange(file.size + 1), rng.randrange(5000)) for _ in range(40)]
        return [(file.seek(at - file.size, 2), file.read(length)) for at, length in places]


def search(fs, rng, path, _):
    root = root_of(path)
    found = fs.glob(f"{root}/{rng.choice(['*', 'a*', '**', 'dir/?', '**/d*', '*/[cd]*'])}")
    with suppress(FileNotFoundError):
        found += fs.ls(rng.choice([root, path, fs._parent(path)]))
    return [name.removeprefix(root) for name in found + fs.find(root, maxdepth=2)]


def root_of(path):
    return "/".join(path.split("/")[:4])


def read(fs, rng, path, _):
    def readinto(size):
        buffer = bytearray(size)
        return file.readinto(buffer), buffer

    cache = rng.choice([None, None, "none", "bytes", "all"])
    with fs.open(path, cache_type=cache, block_size=rng.choice([None, 50_000])) as file:
        calls = [file.read, file.seek, readinto, lambda _: file.readline()]
        calls.append(lambda _: file.readuntil(b"x"))
        return [(rng.choice(calls)(rng.randrange(file.size + 2)), file.tell()) for _ in range(8)]


def cat(fs, rng, path, _):
    start, end = rng.choice([(None, None), (1, 400), (600, None), (-20, None)])
    return fs.cat_file(path, start=start, end=end) if fs.size(path) else fs.cat_file(path)


def cat_ranges(fs, rng, path, _):
    found = fs.cat_ranges([path, path, path + "x"], [1, rng.randrange(1, 999), 0], [9, 2000, 5])
    return [item if isinstance(item, bytes) else type(item) for item in found]


def put(fs, rng, path, local):
    local.write_bytes(content(rng))
    fs.put(str(local), path)
    return fs.info(path, refresh=True)["ContentType"]


def get(fs, _, path, local):
    fs.get(path, str(local))
    return local.read_bytes()


def get_many(fs, rng, path, local):
    root = root_of(path)
    with TemporaryDirectory(dir=local.parent) as folder:
        sources = rng.choice([root, f"{root}/*", f"{root}/**", [f"{root}/{NAMES[0]}", path]])
        fs.get(sources, f"{folder}/copy", recursive=rng.random() < 0.7)
        files = [file for file in Path(folder).rglob("*") if file.is_file()]
        return {file.relative_to(folder): file.read_bytes() for file in files}


def change(fs, rng, path, _):
    pipe = partial(fs.pipe, value=content(rng))
    rng.choice([pipe, pipe, fs.rm, fs.touch, partial(fs.mv, path2=path + "x")])(path)


def look(fs, rng, path, _):
    path = rng.choice([path, fs._parent(path)])
    kinds = fs.exists(path), fs.isfile(path), fs.isdir(path)
    return kinds, [entry[1:] for entry in fs.walk(path)], fs.du(path), len(fs.glob(path + "/*"))


CALLS = [write, write, unclosed, unclosed, survive, cut_short, transaction, put, change]
CALLS += [read, read, jump, cat, cat_ranges, get, get_many, look, search]


@pytest.mark.usefixtures("ctrl_c_raises")
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 12))]
)
def test_random_calls_agree_with_s3fs(fs, plain, cluster, path, tmp_path, seed):
    def second_writer(system, rng, path, local):
        """Changes the key behind a listing. Only a file that was listed may then look stale."""
        existed = plain.isfile(path)
        search(system, rng, path, local)
        bucket, key, _ = system.split_path(path)
        if existed and rng.random() < 0.3:
            cluster.s3.delete_object(Bucket=bucket, Key=key)
        else:
            cluster.s3.put_object(Bucket=bucket, Key=key, Body=content(rng))
        try:
            return existed or look(system, rng, path, local), system.open(path).read()
        finally:
            system.invalidate_cache(path)

    def outcome(system, root, step):
        rng = random.Random(f"{seed} {step}")
        call = rng.choice([*CALLS, second_writer, second_writer])
        try:
            return call, call(system, rng, f"{root}/{rng.choice(NAMES)}", tmp_path / "local.csv")
        except OSError as error:
            return call, type(error)

    def stored(root):
        return {name.removeprefix(root): plain.cat_file(name) for name in plain.find(root)}

    ours, theirs = f"{path}/ours", f"{path}/s3fs"
    for step in range(100):
        assert outcome(fs, ours, step) == outcome(plain, theirs, step), f"seed {seed}, step {step}"
    assert stored(ours) == stored(theirs)
