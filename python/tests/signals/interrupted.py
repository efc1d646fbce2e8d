"""Makes one kind of call after another, while signal handlers or finalizers use the package.

    interrupted.py signals|interrupts|finalizers BUCKET SEED COUNT KIND...

Each kind is interrupted COUNT times. A hang ends the process with the stacks of all threads.
"""

import faulthandler
import gc
import io
import itertools
import random
import signal
import sys
import sysconfig
import threading
import traceback
import warnings
from contextlib import suppress
from pathlib import Path

import boto3.s3.inject
import torch
import torch.distributed.checkpoint as dcp
from boto3.s3.transfer import TransferConfig

import objstore_rdma
from harness import PATIENCE_SECONDS
from objstore_rdma._boto3 import hooks
from objstore_rdma._fsspec.filesystem import S3FileSystem
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.safetensors import load_into, save_file

MIB = 1 << 20
DATA = random.Random(1).randbytes(6 * MIB)  # two parts
OTHER = DATA[::-1]
PACKAGE = str(Path(objstore_rdma.__file__).parent)
STANDARD_LIBRARY = (sysconfig.get_path("stdlib"), "<frozen")
WEIGHTS = {"w": torch.frombuffer(bytearray(DATA), dtype=torch.uint8)}
ONE_THREAD = TransferConfig(use_threads=False)

mode, bucket, seed, count, *kinds = sys.argv[1:]
rng = random.Random(seed)
warnings.simplefilter("ignore", UserWarning)  # of dcp, about a single process
hooks.install(boto3.s3.inject)
s3, fs = boto3.client("s3"), S3FileSystem()
client = objstore_rdma.Client(part_size=5 * MIB, require_rdma=True)
writer = StorageWriter(client=client)
buffer = bytearray(len(DATA))
weights = {"w": torch.frombuffer(buffer, dtype=torch.uint8)}
logs = []  # files that the main thread is writing, and that handlers write to as well


def get_into():
    client.get_into(bucket, "data", buffer)
    assert buffer == DATA


def get_registered():
    with client.register(buffer):
        client.get_batch(bucket, ["data"], buffer)[0].check()
    assert buffer == DATA


def put_from():
    client.put_from(bucket, "written", OTHER)


def stream():
    with client.open_upload(bucket, "written") as upload:
        for start, end in itertools.pairwise([0, 100, 3 * MIB, 3 * MIB + 9, len(OTHER)]):
            upload.write(OTHER[start:end])


def small_calls():
    client.put_many(bucket, {"small/0": b"0", "small/1": DATA[:9000]})
    assert client.get_bytes(bucket, "small/0") == b"0"
    assert len(list(client.list_objects(bucket, "small/"))) == 2
    assert client.stats().retries == 0


def new_client():
    with objstore_rdma.Client(require_rdma=True) as new:
        new.get_into(bucket, "data", memoryview(buffer)[:MIB], 0)


def file_read():
    with fs.open(f"{bucket}/data") as file:
        assert file.read(100) == DATA[:100]
        file.readinto(memoryview(buffer)[100:])
    assert buffer[100:] == DATA[100:]


def file_write():
    with fs.open(f"{bucket}/written", "wb") as file:
        for start, end in itertools.pairwise([0, 100, 3 * MIB, 4 * MIB, 5 * MIB, len(OTHER)]):
            file.write(OTHER[start:end])


def shared_log():
    lines = [b"%d %s\n" % (number, b"x" * 700_000) for number in range(5)]
    logs.append((file := fs.open(f"{bucket}/log", "wb"), notes := []))
    try:
        for line in lines:
            file.write(line)
    finally:
        logs.clear()
        file.close()
    stored = fs.cat(f"{bucket}/log").splitlines(keepends=True)
    assert [line for line in stored if line != b"note\n"] == lines
    assert len(stored) == len(lines) + len(notes)


def fsspec_calls():
    fs.pipe(f"{bucket}/written", OTHER)
    assert fs.cat(f"{bucket}/data") == DATA
    assert fs.exists(f"{bucket}/data")
    assert "data" in next(fs.walk(bucket))[2]


def boto3_range():
    answer = s3.get_object(Bucket=bucket, Key="data", Range=f"bytes=0-{2 * MIB - 1}")
    assert answer["Body"].read() == DATA[: 2 * MIB]


def boto3_files():
    s3.upload_fileobj(io.BytesIO(OTHER), bucket, "written", Config=ONE_THREAD)
    s3.download_fileobj(bucket, "data", copy := io.BytesIO(), Config=ONE_THREAD)
    # Without threads, s3transfer itself swallows an interrupt, and returns a part of the data.
    assert copy.getvalue() == DATA or (mode == "interrupts" and DATA.startswith(copy.getvalue()))


def checkpoint():
    dcp.save(WEIGHTS, checkpoint_id=f"s3://{bucket}/periodic", storage_writer=writer)
    dcp.load(weights, storage_reader=StorageReader(f"s3://{bucket}/periodic", client))
    assert buffer == DATA


def model():
    load_into(client, bucket, "model.safetensors", weights)
    assert buffer == DATA


def save(ways):
    """Saves other bytes each time, and reads them back."""
    way, data = rng.choice(ways), rng.randbytes(8) + DATA[:MIB]
    if way == "checkpoint":
        state = {"w": torch.frombuffer(bytearray(data), dtype=torch.uint8)}
        dcp.save(state, checkpoint_id=f"s3://{bucket}/emergency", storage_writer=writer)
        loaded = {"w": torch.empty_like(state["w"])}
        dcp.load(loaded, storage_reader=StorageReader(f"s3://{bucket}/emergency", client))
        assert torch.equal(loaded["w"], state["w"])
        return
    if way == "client":
        client.put_from(bucket, "saved", data)
    elif way == "pipe":
        fs.pipe(f"{bucket}/saved", data)
    elif way == "file":
        with fs.open(f"{bucket}/saved", "wb") as file:
            file.write(data)
    else:
        s3.upload_fileobj(io.BytesIO(data), bucket, "saved")
    assert client.get_bytes(bucket, "saved") == data
    for file, notes in logs.copy():
        with suppress(ValueError):  # the main thread has closed it meanwhile
            notes.append(file.write(b"note\n"))


WAYS = ["client", "pipe", "file", "boto3", "checkpoint"]


def is_ours(frame):
    """Reports whether the package is running, perhaps through the standard library.

    Other libraries have locks of their own, which no handler may need.
    """
    while frame:
        name = frame.f_code.co_filename
        if "-packages/" in name or not name.startswith(STANDARD_LIBRARY):
            return name.startswith(PACKAGE)
        frame = frame.f_back
    return False


class Signals:
    """Raises one signal at a point where Python runs handlers, or else during a wait."""

    def __init__(self):
        self.handled = self.points = 0
        self._chosen = -1
        signal.signal(signal.SIGALRM, self._handle)

    def _handle(self, _, frame):
        if self._chosen is None and not is_ours(frame):
            signal.setitimer(signal.ITIMER_REAL, 0.0003)
            return
        self.handled += 1
        save(WAYS)
        if mode == "interrupts":
            raise KeyboardInterrupt

    def _count(self, frame, event, _):
        if event in ("call", "c_return") and is_ours(frame):
            self.points += 1
            if self.points == self._chosen:
                signal.raise_signal(signal.SIGALRM)

    def during(self, call):
        if self.points and rng.random() < 0.3:
            self._chosen = None
            signal.setitimer(signal.ITIMER_REAL, rng.uniform(0.0001, 0.01))
        else:
            self._chosen, self.points = rng.randint(1, self.points) if self.points else -1, 0
            sys.setprofile(self._count)
        before = self.handled
        try:
            call()
        finally:
            sys.setprofile(None)
            signal.setitimer(signal.ITIMER_REAL, 0)
            if mode == "interrupts" and self.handled > before:
                self.points = 0  # they were not all counted


class Finalizers:
    """Has the garbage collector run a finalizer every few allocations. Some of them save."""

    def __init__(self):
        self.handled = self._countdown = 0
        self._idle = threading.Lock()
        self._plant()

    def _plant(self):
        class Garbage:
            def __del__(_):  # noqa: N805
                self._finalize(sys._getframe(1))

        garbage = Garbage()
        garbage.cycle = garbage

    def _finalize(self, frame):
        with self._idle:
            if self._countdown > 0 and is_ours(frame):
                self._countdown -= 1
                if self._countdown == 0:
                    # s3fs cannot wait on its own event loop.
                    on_loop = threading.current_thread().name == "fsspecIO"
                    save(["client", "boto3"] if on_loop else WAYS)
                    self.handled += 1
        if not sys.is_finalizing():
            self._plant()

    def during(self, call):
        self._countdown = rng.randint(1, 60)
        gc.set_threshold(3, 10**6, 10**6)
        try:
            call()
        finally:
            gc.set_threshold(10**6)
            self._countdown = 0
            with self._idle:  # one may still be saving on a background thread
                pass


def run(call, interrupter):
    goal, untouched = interrupter.handled + int(count), bytes(len(buffer))
    interrupter.points = 0
    while interrupter.handled < goal:
        faulthandler.dump_traceback_later(PATIENCE_SECONDS, exit=True)
        try:
            interrupter.during(call)
        except (KeyboardInterrupt, dcp.CheckpointException):
            if mode != "interrupts":
                raise
        buffer[:] = untouched
        assert client.get_bytes(bucket, "written") == OTHER, "an upload is incomplete"
        assert buffer == untouched, "a write has reached the buffer after its call"
        assert not ignored, ignored


def note_ignored(report):
    if not (mode == "interrupts" and report.exc_type is KeyboardInterrupt):
        ignored.append("".join(traceback.format_exception(report.exc_value)))


ignored = []
sys.unraisablehook = note_ignored
client.put_many(bucket, {"data": DATA, "written": OTHER})
save_file(client, bucket, "model.safetensors", WEIGHTS)
for way in WAYS:  # a handler that interrupts an import cannot repeat it
    save([way])
gc.freeze()
interrupter = Finalizers() if mode == "finalizers" else Signals()
for kind in kinds:
    globals()[kind]()
    run(globals()[kind], interrupter)
    print(kind, interrupter.handled, flush=True)
