"""Random calls give the same results and exception types as with s3fs."""

import random
from functools import partial

import pytest

NAMES = ["a", "b c+%ü.txt", "dir/c", "dir/sub/d"]


def write(fs, rng, path, _):
    with fs.open(path, rng.choice(["wb", "ab"])) as file:
        return [file.write(content(rng)) for _ in range(rng.randrange(3))], file.tell()


def content(rng):
    return rng.randbytes(rng.choice([0, 1, 500, 9000, 300_000]))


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


def change(fs, rng, path, _):
    pipe = partial(fs.pipe, value=content(rng))
    rng.choice([pipe, pipe, fs.rm, fs.touch, partial(fs.mv, path2=path + "x")])(path)


def look(fs, rng, path, _):
    path = rng.choice([path, fs._parent(path)])
    kinds = fs.exists(path), fs.isfile(path), fs.isdir(path)
    return kinds, [entry[1:] for entry in fs.walk(path)], fs.du(path), len(fs.glob(path + "/*"))


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 12))]
)
def test_random_calls_agree_with_s3fs(fs, plain, path, tmp_path, seed):
    def outcome(system, root, step):
        rng = random.Random(f"{seed} {step}")
        call = rng.choice([write, write, read, read, cat, cat_ranges, put, get, change, look])
        try:
            return call, call(system, rng, f"{root}/{rng.choice(NAMES)}", tmp_path / "local.csv")
        except OSError as error:
            return call, type(error)

    for step in range(60):
        assert outcome(fs, f"{path}/ours", step) == outcome(plain, f"{path}/s3fs", step), step
