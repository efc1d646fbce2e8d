"""A file is stored as with s3fs, unless there is evidence that its writing was cut short."""

import asyncio
import faulthandler
import gc
import gzip
import json
import pickle
import queue
import signal
import subprocess
import sys
import threading
import zipfile
from contextlib import AsyncExitStack, ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest

from harness import PATIENCE_SECONDS
from objstore_rdma._fsspec.sinks import ClientSink

OPTIONS = {
    "binary": {"mode": "wb"},
    "text": {"mode": "w"},
    "gzip": {"mode": "wb", "compression": "gzip"},
    "gzip text": {"mode": "w", "compression": "gzip"},
}


@pytest.fixture(autouse=True)
def handlers(ctrl_c_raises):
    previous = signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    yield
    signal.signal(signal.SIGTERM, previous)


@pytest.fixture
def start(fs, path):
    """A function that opens a file over the object b"old", and writes b"new" to it."""

    def start():
        file = fs.open(path, "wb")
        file.write(b"new")
        return file

    fs.pipe(path, b"old")
    return start


@pytest.mark.parametrize("in_cycle", [False, True])
@pytest.mark.parametrize("how", OPTIONS)
def test_a_file_that_is_never_closed_is_stored(fs, path, caplog, how, in_cycle):
    fs.pipe(path, b"old")
    holder = [fs.open(path, **OPTIONS[how])]
    holder[0].write("new" if "text" in how else b"new")
    if in_cycle:
        holder.append(holder)
    del holder
    if in_cycle:
        gc.collect()
    assert (gzip.decompress if "gzip" in how else bytes)(fs.cat(path)) == b"new"
    assert not caplog.messages


def test_an_archive_in_an_unclosed_file_follows_its_own_with_block(fs, path):
    for name in ("first", "second", "interrupted"):
        with suppress(KeyError), zipfile.ZipFile(fs.open(path, "wb"), "w") as archive:
            archive.writestr(name, b"data")
            if name == "interrupted":
                raise KeyError
    assert zipfile.ZipFile(fs.open(path)).namelist() == ["second"]


def closed_by_a_handler(start):
    file = start()
    try:
        queue.Queue().get_nowait()
    except queue.Empty:
        file.close()


def closed_by_finally_and_caught(start):
    with suppress(queue.Empty):
        file = start()
        try:
            raise queue.Empty
        finally:
            file.close()


def left_open_by_a_caught_exception(start):
    def write(_):
        raise queue.Empty

    with suppress(queue.Empty):
        write(start())


def closed_by_a_handler_inside_another_blocks_exit(start):
    @contextmanager
    def saving():
        try:
            yield
        finally:
            closed_by_a_handler(start)

    with suppress(KeyError), saving():
        raise KeyError


def left_open_by_an_emergency_save(start):
    def train():
        try:
            signal.raise_signal(signal.SIGINT)
        except KeyboardInterrupt:
            _file = start()

    train()


def dropped_during_an_emergency_save(start):
    try:
        with start():  # an open file makes the package watch signals
            signal.raise_signal(signal.SIGINT)
    except KeyboardInterrupt:
        start()


def closed_by_a_context_manager_that_catches(start):
    @contextmanager
    def saving():
        file = start()
        with suppress(queue.Empty):
            yield
        file.close()

    with saving():
        raise queue.Empty


def collected_during_another_blocks_exit(start):
    cycle = [start()]
    cycle.append(cycle)
    with suppress(KeyError), ExitStack() as stack:
        stack.callback(gc.collect)
        del cycle
        raise KeyError


def written_further_after_a_kept_ctrl_c(start):
    file = start()
    try:
        signal.raise_signal(signal.SIGINT)
    except KeyboardInterrupt as error:
        kept = [error]
    file.write(b"")
    del file
    kept.clear()


def closed_by_a_cancelled_task(start):
    with suppress(asyncio.CancelledError):
        asyncio.run(wait_with(start, lambda: asyncio.current_task().cancel()))


async def wait_with(start, stop):
    file = start()
    try:
        stop()
        await asyncio.sleep(PATIENCE_SECONDS)
    finally:
        file.close()


def left_open_after_ctrl_c_was_handled(start):
    _file = start()
    with suppress(KeyboardInterrupt):
        signal.raise_signal(signal.SIGINT)


def left_open_by_a_thread_during_ctrl_c(start):
    files = [start()]
    try:
        signal.raise_signal(signal.SIGINT)
    except KeyboardInterrupt:
        thread = threading.Thread(target=files.clear)
        thread.start()
        thread.join()


@pytest.mark.parametrize(
    "program",
    [
        closed_by_a_handler,
        closed_by_finally_and_caught,
        left_open_by_a_caught_exception,
        closed_by_a_handler_inside_another_blocks_exit,
        left_open_by_an_emergency_save,
        dropped_during_an_emergency_save,
        closed_by_a_context_manager_that_catches,
        collected_during_another_blocks_exit,
        written_further_after_a_kept_ctrl_c,
        closed_by_a_cancelled_task,
        left_open_after_ctrl_c_was_handled,
        left_open_by_a_thread_during_ctrl_c,
    ],
)
def test_an_exception_alone_is_no_evidence(fs, path, start, lost, program):
    program(start)
    assert (fs.cat(path), lost) == (b"new", set())


def test_a_context_manager_that_passes_the_exception_on_protects_the_file(fs, path, start):
    @contextmanager
    def saving():
        file = start()
        try:
            yield
        finally:
            file.close()

    with pytest.raises(KeyError), saving():
        raise KeyError
    assert fs.cat(path) == b"old"


def test_an_empty_file_that_is_never_closed_erases_nothing(fs, path, start, lost):
    fs.open(f"{path}.new", "wb")
    assert (fs.cat(f"{path}.new"), lost) == (b"", set())
    with pytest.raises(TypeError):
        pickle.dump(threading.Lock(), fs.open(path, "wb"))
    assert fs.cat(path) == b"old"
    assert lost


def test_asyncio_handles_ctrl_c_as_usual_and_the_file_is_discarded(fs, path, start):
    with fs.open(f"{path}.log", "wb"):
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
        with pytest.raises(KeyboardInterrupt):
            asyncio.run(wait_with(start, lambda: signal.raise_signal(signal.SIGINT)))
    assert fs.cat(path) == b"old"


def test_a_handler_that_is_installed_later_may_raise_anything(fs, path, start, lost):
    def save(_):
        signal.signal(signal.SIGTERM, lambda *_: 1 / 0)
        signal.raise_signal(signal.SIGTERM)

    with suppress(ZeroDivisionError):
        save(start())
    assert fs.cat(path) == b"old"
    assert lost


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_discards_the_file_however_it_is_closed(fs, path, start, number):
    def interrupt(_):
        signal.raise_signal(number)

    def with_finally():
        file = start()
        try:
            interrupt(file)
        finally:
            file.close()
            cleaned.append(True)

    def with_handler():
        file = start()
        try:
            interrupt(file)
        except (KeyboardInterrupt, SystemExit):
            file.close()

    def unclosed():
        json.dump([1, object()], fs.open(path, "w"), default=interrupt)

    cleaned = []
    for program in (with_finally, with_handler, unclosed):
        try:
            program()
        except (KeyboardInterrupt, SystemExit) as error:
            pickle.dumps(error)
        else:
            pytest.fail(f"{program} looked like a success")
        assert fs.cat(path) == b"old", program
    assert cleaned


def test_an_asynchronous_with_block_protects_the_file(fs, path, start):
    async def save():
        async with AsyncExitStack() as stack:
            stack.enter_context(closing(start()))
            raise KeyError

    with pytest.raises(KeyError):
        asyncio.run(save())
    assert fs.cat(path) == b"old"


def test_closing_a_generator_does_not_hide_the_loss_of_its_file(fs, path, start):
    def steps():
        with start():
            yield

    generator = steps()
    next(generator)
    with pytest.raises(OSError, match="interrupted"):
        generator.close()
    assert fs.cat(path) == b"old"


def test_a_handler_does_not_hide_a_failed_write(fs, path, start, monkeypatch):
    file = start()
    monkeypatch.setattr(ClientSink, "write", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        file.write(bytes(3 << 20))
    with pytest.raises(OSError, match="interrupted"):
        closed_by_a_handler(lambda: file)
    assert fs.cat(path) == b"old"


def test_signal_handlers_work_while_a_file_is_open_and_return_afterwards(start, tmp_path):
    calls = []

    def handle(*_):
        calls.append(True)

    signal.signal(signal.SIGTERM, handle)
    with open(tmp_path / "stacks", "w") as stacks:
        faulthandler.register(signal.SIGTERM, stacks, all_threads=False, chain=True)
        with start():
            signal.raise_signal(signal.SIGTERM)
        faulthandler.unregister(signal.SIGTERM)
    assert calls == [True]
    assert Path(stacks.name).read_text()
    assert signal.getsignal(signal.SIGTERM) is handle


# Each script gets a process, forked from one that has imported everything.
DRIVER = """
import atexit, gc, multiprocessing, os, signal, sys, threading
from contextlib import suppress
from aiobotocore.session import AioSession
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem

def start():
    file = fs.open(f"{sys.argv[1]}/{name}", "wb")
    file.write(b"new")
    return file

def crash(_):
    raise KeyError

def clean_up_after(step):
    file = start()
    try:
        step(file)
    finally:
        file.close()

def in_worker(target):
    worker = multiprocessing.get_context("fork").Process(target=target)
    worker.start()
    worker.join()
    sys.exit(worker.exitcode)

held = []
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
terminate = lambda _: signal.raise_signal(signal.SIGTERM)
leave = lambda _: sys.exit(0)
fs = ObjstoreFileSystem(session=AioSession())
fs.exists(sys.argv[1])
gc.freeze()  # exits are much faster
for name in sys.argv[2:]:
    if not os.fork():
        exec(compile(open(name).read(), name, "exec"))
        break
    print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
"""
STORED, DISCARDED = (0, b"new"), (1, b"old")
SCRIPTS = {
    "leave(start())": STORED,
    "terminate(start())": DISCARDED,
    "crash(start())": DISCARDED,
    "clean_up_after(leave)": STORED,
    "clean_up_after(terminate)": DISCARDED,
    "clean_up_after(crash)": DISCARDED,
    "try: clean_up_after(crash)\nexcept KeyError: pass": STORED,
    "with suppress(KeyError): clean_up_after(crash)": STORED,
    "f = start()\ntry: crash(f)\nexcept KeyError: f.close()": STORED,
    "f = start()\ntry: crash(f)\nexcept KeyError:\n f.close()\n raise ValueError": DISCARDED,
    "clean_up_after(lambda _: sys.exit(3))": (3, b"old"),
    "atexit.register(lambda: f.close())\nf = start()": STORED,
    "f = start()\nthreading.Thread(target=lambda: signal.pause(), daemon=True).start()": DISCARDED,
    "in_worker(start)": STORED,
    "in_worker(lambda: held.append(start()))": DISCARDED,
    "f = start()\nif not os.fork(): sys.exit()\nassert os.wait()[1] == 0\nf.close()": STORED,
    "def steps():\n with start(): yield\nnext(steps())": DISCARDED,
    "def steps():\n with start(): yield\nlist(steps())": STORED,
    "with start(): sys.exit(0)": DISCARDED,
    "with start(): sys.exit(3)": (3, b"old"),
    "t = threading.Thread(target=lambda: crash(start()))\nt.start()\nt.join()": DISCARDED,
    "t = threading.Thread(target=clean_up_after, args=[crash])\nt.start()\nt.join()": DISCARDED,
    "t = threading.Thread(target=start)\nt.start()\nt.join()": STORED,
    "f = start()\nf._sink.commit = lambda: crash(0)\ndel f": DISCARDED,
}


def test_a_process_succeeds_only_if_its_file_was_stored(fs, path, tmp_path):
    names = [f"{index}.py" for index in range(len(SCRIPTS))]
    for name, script in zip(names, SCRIPTS, strict=True):
        (tmp_path / name).write_text(script)
    (tmp_path / "driver.py").write_text(DRIVER)
    fs.pipe({f"{path}/{name}": b"old" for name in names})
    command = [sys.executable, "driver.py", path, *names]
    statuses = subprocess.check_output(command, cwd=tmp_path).split()
    outcomes = [(int(s), fs.cat(f"{path}/{name}")) for s, name in zip(statuses, names, strict=True)]
    assert dict(zip(SCRIPTS, outcomes, strict=True)) == SCRIPTS
