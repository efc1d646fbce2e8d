"""Compares the client's CPU time for small operations through fsspec with that of plain s3fs.

Run it with `make bench-python`. The two sides take turns, with s3fs's default settings. The time is
that of all threads except the emulated adapter's.
"""

import io
import os
import random
import statistics
import tarfile
import time
from contextlib import ExitStack, suppress
from functools import partial
from tempfile import TemporaryDirectory

import s3fs
from client_cpu import adapter_seconds

from harness import Cluster
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

BUCKET = "fsspec-small"
KIB, MIB = 1 << 10, 1 << 20
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
DATA = random.Random(1).randbytes(48 * MIB)
# Each pair is the number of files, and their size in KiB.
TARS = (3000, 1), (1500, 16), (160, 150), (64, 1024), (24, 4096)
FOLDERS = (100, 1), (100, 10), (100, 300), (50, 1024)


def read_at(fs, places, size):
    with fs.open(f"{BUCKET}/array") as file:
        for at in places:
            file.seek(at)
            assert file.read(size) == DATA[at : at + size]


def random_rows(fs):
    rows = random.Random(2).choices(range(0, 40 * MIB, 4 * KIB), k=1500)
    read_at(fs, [0, *rows], 4 * KIB)


def strides(fs):
    read_at(fs, range(0, len(DATA), 200 * KIB), 512)


def tar_names(count, size, fs):
    with fs.open(f"{BUCKET}/tar/{size}") as file, tarfile.open(fileobj=file) as archive:
        assert len(archive.getnames()) == count


def small_writes(fs):
    record = DATA[:50]
    with fs.open(f"{BUCKET}/records", "wb") as file:
        for _ in range(200_000):
            file.write(record)


def appends(fs):
    for _ in range(5):
        with fs.open(f"{BUCKET}/log", "ab") as file:
            file.write(DATA[:100])


def open_writers(fs):
    with ExitStack() as files:
        for i in range(100):
            files.enter_context(fs.open(f"{BUCKET}/written/{i}", "wb")).write(DATA[: 200 * KIB])


def cats(fs):
    for _ in range(20):
        assert fs.cat(f"{BUCKET}/chunk") == DATA[: 300 * KIB]


def missing_cats(fs):
    for _ in range(20):
        with suppress(FileNotFoundError):
            fs.cat(f"{BUCKET}/missing")


def open_listed(fs):
    for name in fs.ls(f"{BUCKET}/files/10"):
        with fs.open(name) as file:
            assert file.read() == DATA[: 10 * KIB]


def get_listed(count, size, fs):
    with TemporaryDirectory() as folder:
        fs.get(f"{BUCKET}/files/{size}/*", f"{folder}/")
        assert len(os.listdir(folder)) == count


CASES = {
    "1,500 random rows of 4 KiB within 40 MiB": random_rows,
    "512 bytes every 200 KiB, over 48 MiB": strides,
    **{f"The names of {n} tar members of {k} KiB": partial(tar_names, n, k) for n, k in TARS},
    "200,000 writes of 50 bytes": small_writes,
    "5 appends of 100 bytes to 20 MiB": appends,
    "100 open writers of 200 KiB": open_writers,
    "20 times `cat` of 300 KiB": cats,
    "20 times `cat` of a missing key": missing_cats,
    "Opening 100 listed files of 10 KiB": open_listed,
    **{f"Getting {n} listed files of {k} KiB": partial(get_listed, n, k) for n, k in FOLDERS},
}


def make_tar(count, size):
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for i in range(count):
            member = tarfile.TarInfo(str(i))
            member.size = size * KIB
            archive.addfile(member, io.BytesIO(DATA))
    return stream.getvalue()


def make_objects():
    files = {f"files/{k}/{i}": DATA[: k * KIB] for n, k in FOLDERS for i in range(n)}
    return {
        **files,
        **{f"tar/{k}": make_tar(n, k) for n, k in TARS},
        "array": DATA,
        "log": DATA[: 20 * MIB],
        "chunk": DATA[: 300 * KIB],
    }


def cpu_ms(fs, case):
    fs.invalidate_cache()
    adapter, process = adapter_seconds(), time.process_time()
    case(fs)
    return 1000 * ((time.process_time() - process) - (adapter_seconds() - adapter))


def main():
    cluster = Cluster.from_environment()
    cluster.s3.create_bucket(Bucket=BUCKET)
    os.environ.update(OBJSTORE_RDMA="require", OBJSTORE_ENDPOINTS=",".join(cluster.endpoints))
    systems = s3fs.S3FileSystem(), ObjstoreFileSystem()
    systems[1].pipe({f"{BUCKET}/{key}": data for key, data in make_objects().items()})

    print(f"s3fs {s3fs.__version__}. Target: a ratio of at most 1.5.")
    print("\n| Operation | s3fs, CPU ms | RDMA, CPU ms | Ratio |")
    print("|---|---|---|---|")
    for title, case in CASES.items():
        rounds = [[cpu_ms(fs, case) for fs in systems] for _ in range(ROUNDS + 1)]
        columns = list(zip(*rounds[1:], strict=True))  # the first round only warms up
        cells = [f"{statistics.median(c):.0f} ({min(c):.0f} to {max(c):.0f})" for c in columns]
        theirs, ours = map(statistics.median, columns)
        print(f"| {title} | {' | '.join(cells)} | {ours / theirs:.2f} |")


if __name__ == "__main__":
    main()
