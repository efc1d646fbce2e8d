"""Wherever Ctrl-C hits a file's own `with` statement, the object is the old one or is whole."""

import bz2
import gc
import gzip
import itertools
import subprocess
import sys
from contextlib import suppress

import fsspec
import pytest

from objstore_rdma._fsspec import filesystem, writer

DECOMPRESS = {None: bytes, "gzip": gzip.decompress, "bz2": bz2.decompress}
# The layers above the upload. Other tests interrupt the upload itself.
LAYERS = ("writer.py", "filesystem.py", "core.py", "spec.py", "gzip.py", "bz2.py")


def interrupt_at(point, statement):
    """Runs the statement with Ctrl-C at one point, and reports whether it reached that point."""
    passed = itertools.count(1)

    def count(frame, event, _):
        # Python runs no handler between the return of these and the caller's next instruction.
        is_last = event == "return" and frame.f_code.co_name in ("open", "guarded", "__enter__")
        if event in ("call", "return", "c_return") and not is_last:  # noqa: SIM102
            if frame.f_code.co_filename.rpartition("/")[2] in LAYERS and next(passed) == point:
                raise KeyboardInterrupt

    with suppress(KeyboardInterrupt):
        sys.setprofile(count)
        try:
            statement()
        finally:
            sys.setprofile(None)
    return next(passed) > point


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("compression", [None, "gzip", pytest.param("bz2", marks=pytest.mark.soak)])
@pytest.mark.parametrize("mode", ["w", pytest.param("wb", marks=pytest.mark.soak)])
@pytest.mark.parametrize("by_url", [False, True])
def test_an_interrupt_at_any_point_leaves_a_whole_object(fs, path, by_url, mode, compression):
    def write():
        options = {"mode": mode, "compression": compression}
        with fsspec.core.OpenFile(fs, path, **options) if by_url else fs.open(path, **options) as f:
            f.write(b"new" if "b" in mode else "new")

    fs.pipe(path, b"old")
    for point in itertools.count(1):
        reached = interrupt_at(point, write)
        gc.collect(0)
        if (stored := fs.cat_file(path)) != b"old":
            assert DECOMPRESS[compression](stored) == b"new", point
            fs.pipe(path, b"old")
        if not reached:
            break
    assert (point > 20, stored != b"old") == (True, True)


@pytest.mark.parametrize("opener", ["fs", "url", "urls"])
def test_an_open_that_fails_stores_nothing(fs, path, opener):
    fs.pipe(path, b"old")
    statements = {
        "fs": lambda: fs.open(path, "w", encoding="utf-9"),
        "url": lambda: fsspec.open(f"s3://{path}", "w", encoding="utf-9"),
        "urls": lambda: fsspec.core.OpenFiles(
            [fsspec.open(f"s3://{path}", "w", encoding=name) for name in ("utf-8", "utf-9")], fs=fs
        ),
    }
    with pytest.raises(LookupError), statements[opener]():
        pass
    gc.collect()
    assert fs.cat(path) == b"old"


def test_a_wrapper_that_is_dropped_during_the_open_stores_nothing(fs, path, monkeypatch):
    def interrupted(file, **options):
        writer.TextWriter(file, **options)
        raise KeyboardInterrupt

    fs.pipe(path, b"old")
    monkeypatch.setattr(filesystem, "TextWriter", interrupted)
    with suppress(KeyboardInterrupt):
        fs.open(path, "w")
    with fs.transaction, suppress(KeyboardInterrupt):
        fs.open(path, "w")
    assert fs.cat(path) == b"old"


def test_a_second_interrupt_during_the_close_stores_nothing(fs, path):
    def interrupt(*_):
        patch.undo()
        raise KeyboardInterrupt

    def write():
        with fsspec.open(f"s3://{path}", "w") as file:
            file.write("partial")
            patch.setattr(writer.Writer, "flush", interrupt)
            raise KeyboardInterrupt

    fs.pipe(path, b"old")
    with pytest.MonkeyPatch.context() as patch, pytest.raises(KeyboardInterrupt):
        write()
    gc.collect()
    assert fs.cat(path) == b"old"


def test_closing_inside_the_block_keeps_a_compressed_text(fs, path):
    with suppress(KeyError), fs.open(path, "w", compression="gzip") as file:
        file.write("kept")
        file.close()
        raise KeyError
    assert gzip.decompress(fs.cat(path)) == b"kept"


def test_a_call_during_the_interpreters_shutdown_fails_instead_of_hanging(fs, path):
    program = f"""
from objstore_rdma._fsspec.filesystem import S3FileSystem
class Saves:
    def __del__(self):
        self.fs.pipe({path!r}, b"late")
saves = Saves()
saves.fs = S3FileSystem()
saves.fs.pipe({path!r}, b"early")
"""
    ended = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, check=True, timeout=120
    )
    assert b"use atexit or a Client" in ended.stderr
    assert fs.cat(path) == b"early"
