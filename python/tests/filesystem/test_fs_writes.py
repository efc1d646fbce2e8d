"""A write that fails or is interrupted in its `with` block never replaces an object."""

import _signal
import asyncio
import atexit
import gc
import gzip
import io
import os
import re
import signal
import struct
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import fsspec
import numpy as np
import pytest
from fsspec.asyn import sync
from fsspec.callbacks import Callback

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma._fsspec import downloads, threads
from objstore_rdma._fsspec.sinks import ClientSink
from objstore_rdma._threads import handover
from objstore_rdma._transfer.part_writer import PartWriter

pytestmark = [
    pytest.mark.filterwarnings("ignore:s3fs uses HTTP"),
    pytest.mark.usefixtures("ctrl_c_raises"),
]

OPENERS = {
    "binary": lambda fs, path: fs.open(path, "wb"),
    "text": lambda fs, path: fs.open(path, "w"),
    "gzip": lambda fs, path: fs.open(path, "wb", compression="gzip"),
    "gzip text": lambda fs, path: fs.open(path, "w", compression="gzip"),
    "url": lambda fs, path: fsspec.open(f"s3://{path}", "wb"),
    "url gzip text": lambda fs, path: fsspec.open(f"s3://{path}", "w", compression="gzip"),
    "through s3fs": lambda fs, path: fs.open(path, "wb", RequestPayer="requester"),
}


@pytest.mark.parametrize("how", OPENERS)
def test_an_interrupted_save_is_discarded_and_the_emergency_save_is_kept(
    fs, connect, plain, path, caplog, how
):
    fs = connect("auto") if how == "through s3fs" else fs

    def save(text, error=None):
        with OPENERS[how](fs, path) as file:
            file.write(text if "text" in how else text.encode())
            if error:
                raise error

    def stored():
        return (gzip.decompress if "gzip" in how else bytes)(plain.cat_file(path))

    save("good")
    try:
        save("partial", KeyboardInterrupt)
    except KeyboardInterrupt:
        with pytest.raises(ZeroDivisionError):
            save("partial", ZeroDivisionError)
        assert stored() == b"good"
        save("emergency")
    assert stored() == b"emergency"
    assert [path in line and "discards" in line for line in caplog.messages] == [True, True]


def test_commit_keeps_a_file_that_an_exception_then_leaves(fs, path):
    with suppress(KeyboardInterrupt), fs.open(path, "wb") as file:
        file.write(b"complete")
        file.commit()
        raise KeyboardInterrupt
    assert fs.cat(path) == b"complete"


def test_another_files_block_discards_nothing(fs, path):
    class Closes(io.BytesIO):
        def close(self):
            log.close()

    log, other = fs.open(path, "wb"), fsspec.open(f"s3://{path}.other", "wb")
    log.write(b"complete")
    with suppress(KeyError), other:
        other.fobjects.append(Closes())
        raise KeyError
    assert (fs.cat(path), fs.exists(f"{path}.other")) == (b"complete", False)


@pytest.mark.parametrize("in_cycle", [False, True])
@pytest.mark.parametrize("how", ["binary", "text", "gzip", "gzip text"])
def test_a_file_that_is_never_closed_is_stored(fs, path, caplog, how, in_cycle):
    fs.pipe(path, b"old")
    holder = [OPENERS[how](fs, path)]
    holder[0].write("new" if "text" in how else b"new")
    if in_cycle:
        holder.append(holder)
    del holder
    if in_cycle:
        gc.collect()
    assert (gzip.decompress if "gzip" in how else bytes)(fs.cat(path)) == b"new"
    assert not caplog.messages


def test_an_unclosed_file_that_cannot_be_stored_is_logged(fs, bucket, caplog, monkeypatch):
    monkeypatch.setattr(sys, "unraisablehook", lambda _: None)
    fs.open(f"{bucket}-missing/key", "w").write("new")
    assert ["discards" in line and "NoSuchBucket" in line for line in caplog.messages] == [True]


@pytest.mark.parametrize("thread", ["inside", "loop"])
def test_a_finalizer_closes_a_started_file_on_a_thread_that_it_needs(
    fs, connect, path, monkeypatch, thread
):
    monkeypatch.setattr(handover, "_ASIDE_SECONDS", 0.1)
    options = {"RequestPayer": "requester"} if thread == "loop" else {}
    file, data = connect("auto").open(path, "wb", **options), os.urandom(3 << 20)
    file.write(data)

    def finalize():
        file.write(data)
        with pytest.raises(OSError, match="may still take effect"):
            file.close()

    async def on_loop():
        finalize()

    def inside(transport):
        with transport._router._lock:
            finalize()

    if thread == "loop":
        sync(fs.loop, on_loop)
    else:
        file._spool._sinks[0]._location.client._call(inside)
    wait_until(lambda: fs.exists(path), "the upload")
    assert fs.cat(path) == data + data


@pytest.mark.parametrize("closes", ["handler", "except"])
def test_a_log_survives_a_signal_while_it_is_being_sent(fs, path, monkeypatch, closes):
    log, line, original = fs.open(path, "wb"), bytes(1000), ClientSink.write
    handled, written = threading.Event(), 0

    def handle(*_):
        handled.set()
        if closes == "handler":
            log.write(b"end")
            log.close()
        raise KeyboardInterrupt

    def write(sink, pieces):
        if not handled.is_set():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            wait_until(handled.is_set, "the handler")
        original(sink, pieces)

    signal.signal(signal.SIGINT, handle)
    monkeypatch.setattr(ClientSink, "write", write)
    try:
        while True:
            written += 1
            log.write(line)
    except KeyboardInterrupt:
        if closes == "except":
            log.write(b"end")
            log.close()
    assert fs.cat(path) == line * written + b"end"


def test_a_write_changes_nothing_in_the_interpreter(fs, path):
    def snapshot():
        handlers = [_signal.getsignal(number) for number in sorted(signal.valid_signals())]
        caught = re.findall(r"Sig(?:Ign|Cgt).*", Path("/proc/self/status").read_text())
        hooks = threading.excepthook, sys.excepthook, gc.callbacks.copy(), atexit._ncallbacks()
        return signal.signal, signal.getsignal, handlers, caught, hooks

    def write():
        with fs.open(path, "w") as file:
            file.write("x" * (3 << 20))
            snapshots.append(snapshot())
        snapshots.append(snapshot())

    fs.pipe(path, b"")
    before, snapshots = snapshot(), []
    write()
    with ThreadPoolExecutor() as pool:
        pool.submit(write).result()
    assert snapshots == [before] * 4
    assert signal.signal.__globals__ is signal.getsignal.__globals__ is vars(signal)


def test_the_class_has_the_name_of_s3fs(fs):
    assert type(fs).__name__ == "S3FileSystem"


def test_a_file_whose_write_failed_cannot_be_stored(fs, path, monkeypatch):
    fs.pipe(path, b"good")
    file = fs.open(path, "wb")
    file.write(b"start")
    monkeypatch.setattr(PartWriter, "write", lambda *_: 1 / 0)
    try:
        file.write(bytes(3 << 20))
    except ZeroDivisionError:
        file.write(b"the trailer of a wrapper")
        with pytest.raises(OSError, match="interrupted"):
            file.close()
    with pytest.raises(ZeroDivisionError), fs.open(path, "a") as file:
        file.write("x" * (3 << 20))
    with pytest.raises(OSError, match="interrupted"), fs.open(path, "w") as file:  # noqa: SIM117
        with suppress(ZeroDivisionError):
            file.write("x" * (3 << 20))
    assert fs.cat(path) == b"good"


def test_a_transaction_stores_only_complete_files_at_its_end(fs, path):
    fs.pipe(path, b"old")
    with fs.transaction:
        fs.write_text(path, "good")
        assert fs.cat(path) == b"old"
    with suppress(KeyError), fs.transaction:
        fs.write_text(path, "rolled back")
        raise KeyError
    with fs.transaction:
        with suppress(KeyError), fs.open(path, "w") as file:
            file.write("partial")
            raise KeyError
        fs.write_text(f"{path}.next", "complete")
    assert (fs.cat(path), fs.cat(f"{path}.next")) == (b"good", b"complete")


@pytest.mark.parametrize("code", [None, 0, 3])
@pytest.mark.parametrize("block", ["file", "transaction", "append", "closed", "discarded"])
def test_an_exit_that_discards_a_file_does_not_report_success(fs, path, block, code):
    def write():
        if block == "transaction":
            with fs.transaction:
                fs.write_text(path, "new")
                raise SystemExit(code)
        with fs.open(path, "ab" if block == "append" else "wb") as file:
            file.write(b"new")
            {"closed": file.close, "discarded": file.discard}.get(block, bool)()
            raise SystemExit(code)

    fs.pipe(path, b"old")
    with pytest.raises(SystemExit) as raised:
        write()
    assert fs.cat(path) == {"append": b"oldnew", "closed": b"new"}.get(block, b"old")
    if block in ("file", "transaction") and not code:
        assert path in raised.value.code
    else:
        assert raised.value.code == code


def test_exclusive_writes_replace_nothing(fs, path):
    with fs.open(path, "xb") as file:
        file.write(b"good")
    with pytest.raises(FileExistsError):
        fs.open(path, "xb").close()
    with pytest.raises(FileExistsError):
        fs.pipe_file(path, b"other", mode="create")
    with pytest.raises(FileExistsError):
        fs.put_file(__file__, path, mode="create")
    assert fs.cat(path) == b"good"


@pytest.mark.parametrize("started", [False, True])
def test_an_append_does_not_undo_a_concurrent_write(fs, path, started):
    """The object is first absent, then small, and then large enough to be copied by the store."""
    for other in (b"created", bytes(5 << 20), b"replaced"):
        file = fs.open(path, "ab")
        file.write(bytes(3 << 20 if started else 4))
        if started:
            upload = file._spool._sinks[0]._upload
            upload._job.finish(upload._sending)
        fs.pipe(path, other)
        with pytest.raises(OSError, match="changed during the append"):
            file.close()
        assert fs.cat(path) == other
    assert fs.list_multipart_uploads(path.split("/")[0]) == []


def test_a_write_waits_for_another_threads_write(fs, path, monkeypatch):
    file, original, large = fs.open(path, "wb"), ClientSink.write, bytes(3 << 20)
    other = threading.Thread(target=file.write, args=[large[1:] + b"2"])
    entered = []

    def write(sink, data):
        if not entered:
            other.start()
            other.join(0.1)
            entered.append(not other.is_alive())
        original(sink, data)

    monkeypatch.setattr(ClientSink, "write", write)
    file.write(large)
    other.join()
    file.close()
    assert (entered, fs.cat(path)) == ([False], large + large[1:] + b"2")


def test_a_write_takes_and_refuses_the_same_buffers_as_s3fs(fs, plain, path):
    large = np.arange(1 << 19).reshape(2, -1)
    for system, name in ((fs, path), (plain, f"{path}.s3fs")):
        with system.open(name, "wb") as file:
            for data in (large.astype("datetime64[s]"), large, np.float32(1), bytearray(b"end")):
                file.write(data)
            for refused in ("text", large.T):
                with pytest.raises((TypeError, ValueError)):
                    file.write(refused)
    assert fs.cat(path) == fs.cat(f"{path}.s3fs")


def test_every_write_keeps_the_objects_attributes(connect, fs, cluster, path):
    options = {"ContentType": "text/x-test", "Metadata": {"step": "7"}}
    custom = connect(s3_additional_kwargs={"CacheControl": "no-store", "ACL": "private"})
    bucket, key, _ = fs.split_path(path)
    for write in (
        lambda: custom.pipe_file(path, b"data", **options),
        lambda: custom.put_file(__file__, path, **options),
        lambda: custom.open(path, "wb", **options).close(),
        lambda: fs.open(path, "ab").close(),
    ):
        write()
        head = cluster.s3.head_object(Bucket=bucket, Key=key)
        assert {name: head[name] for name in options} == options
        assert head["CacheControl"] == "no-store"


@pytest.mark.parametrize("option", [{"ServerSideEncryption": "aws:kms"}, {"ACL": "public-read"}])
def test_what_the_store_refuses_is_not_dropped(fs, plain, path, option):
    for system in (plain, fs):
        with pytest.raises(OSError, match=r"(?i)key|kms|acl"):
            system.pipe_file(path, b"data", **option)
    assert not plain.exists(path)


class AfterData(Callback):
    def __init__(self, action):
        super().__init__()
        self.relative_update = lambda _: action()


def test_ctrl_c_stops_an_upload_before_the_call_ends(fs, path, monkeypatch):
    fs.pipe(path, b"good")
    call, resumed = threads._Call(), []

    def interrupt():
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        resumed.append(wait_until(lambda: call.stopped))

    with monkeypatch.context() as patch:
        patch.setattr(threads, "_Call", lambda: call)
        with pytest.raises(KeyboardInterrupt):
            fs.put_file(__file__, path, AfterData(interrupt))
    assert resumed
    assert fs.cat(path) == b"good"


def test_an_asynchronous_upload_leaves_the_loop_free_and_can_be_cancelled(connect, path):
    async def main():
        fs, loop = connect(asynchronous=True), asyncio.get_running_loop()

        async def cancel():
            task.cancel()
            await asyncio.sleep(0)

        await fs._pipe_file(path, b"good")
        callback = AfterData(lambda: asyncio.run_coroutine_threadsafe(cancel(), loop).result())
        task = asyncio.create_task(fs._put_file(__file__, path, callback))
        with pytest.raises(asyncio.CancelledError):
            await task
        async with await fs.open_async(path) as file:
            assert [await file.read(1), await file.read()] == [b"g", b"ood"]
        await fs.s3.close()

    asyncio.run(main())


def test_a_full_destination_does_not_stop_the_other_files_of_a_get(fs, path, tmp_path):
    fs.pipe(files := {f"{path}/{name}": name.encode() for name in "abc"})
    with pytest.raises(OSError, match="No space"):
        fs.get(list(files), ["/dev/full", f"{tmp_path}/b", f"{tmp_path}/c"])
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"b": "b", "c": "c"}


def test_a_failed_get_ends_only_after_its_other_threads(connect, path, tmp_path, monkeypatch):
    async def main():
        fs, loop = connect(asynchronous=True), asyncio.get_running_loop()
        both_write, ended_early = threading.Barrier(2, timeout=PATIENCE_SECONDS), []

        async def watch():
            await asyncio.to_thread(wait_until, lambda: len(os.listdir(tmp_path)) == 1)
            for _ in range(100):
                await asyncio.sleep(0)
            ended_early.append(task.done())

        def interrupt():
            if both_write.wait():
                raise ZeroDivisionError
            asyncio.run_coroutine_threadsafe(watch(), loop).result()

        files = {f"{path}/a": b"data", f"{path}/b": b"data"}
        await fs._pipe(files)
        callback = Callback()
        callback.branched = lambda *_, **__: AfterData(interrupt)
        task = asyncio.create_task(fs._get(list(files), f"{tmp_path}/", callback=callback))
        with pytest.raises(ZeroDivisionError):
            await task
        assert ended_early == [False]
        assert [file.read_bytes() for file in tmp_path.iterdir()] == [b"data"]
        await fs.s3.close()

    monkeypatch.setattr(downloads, "_BATCH_BYTES", 4)
    asyncio.run(main())


def test_an_interrupted_download_leaves_no_partial_file(fs, path, tmp_path):
    fs.pipe(path, b"remote")
    for name in ("old", "open"):
        (tmp_path / name).write_bytes(b"local")
    with open(tmp_path / "open", "rb") as held:
        for name in ("new", "old", "open"):
            with pytest.raises(ZeroDivisionError):
                fs.get_file(path, tmp_path / name, AfterData(lambda: 1 / 0))
        assert {p.name: p.read_bytes() for p in tmp_path.iterdir()} == {
            "old": b"local",
            "open": b"",
        }
        fs.get_file(path, held.name, progress := Callback())
        assert (held.read(), progress.value, progress.size) == (b"remote", 6, 6)


@pytest.mark.parametrize("acl_of", ["copy", "."])
def test_a_download_keeps_the_group_and_the_acl(fs, path, tmp_path, acl_of):
    def access():
        acls = [os.getxattr(copy, name) for name in os.listxattr(copy) if "acl" in name]
        return copy.stat().st_gid, copy.stat().st_mode, acls

    copy = tmp_path / "copy"
    copy.write_bytes(b"local")
    with suppress(OSError):  # a user namespace may have only one group
        os.chown(copy, -1, 1234)
    user = os.geteuid()  # the entries are those of Linux's posix_acl_xattr.h
    acl = struct.pack("<I" + 5 * "HHi", 2, 1, 6, -1, 2, 4, user, 4, 0, -1, 16, 4, -1, 32, 0, -1)
    kind = "access" if acl_of == "copy" else "default"
    os.setxattr(tmp_path / acl_of, f"system.posix_acl_{kind}", acl)
    before = access()
    fs.pipe(path, b"remote")
    fs.get_file(path, copy)
    assert (copy.read_bytes(), access()) == (b"remote", before)


@pytest.mark.soak
def test_files_of_several_parts(fs, cluster, bucket, tmp_path):
    path, data = f"{bucket}/large", os.urandom(70 << 20)
    (tmp_path / "source").write_bytes(data)
    fs.put_file(tmp_path / "source", path)
    with suppress(KeyError), fs.open(path, "wb") as file:
        file.write(bytes(len(data)))
        raise KeyError
    with fs.open(path, "ab") as file:
        file.write(b"end")
    fs.get_file(path, tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == data + b"end"
    assert fs.list_multipart_uploads(bucket) == []
