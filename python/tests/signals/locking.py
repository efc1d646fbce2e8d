"""Calls the package while it holds a reentrant lock that its own code needs again.

    locking.py BUCKET CASE...

Each case runs in a forked child, whose first call this is. A hang ends it with all stacks.
"""

import _objstore_hooks  # noqa: F401, I001 - It stands in for the wheel's .pth file.

import faulthandler
import gc
import io
import logging
import logging.handlers
import os
import sys
import threading
import traceback
import warnings
from datetime import datetime, timedelta, timezone

import boto3
import s3fs
from botocore.credentials import Credentials, RefreshableCredentials

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client, FallbackWarning, TemporaryCredentials

MIB = 1 << 20
PADDING = bytes(MIB)  # RDMA carries a record of this size.
KEYS = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]

bucket, *cases = sys.argv[1:]
lock, calls = threading.RLock(), []


def uploader(way):
    """Returns a function of a key and its data, which has not yet used the network."""
    if way == "client":
        client = Client(part_size=5 * MIB)
        return lambda key, data: client.put_from(bucket, key, data + 6 * PADDING)
    if way == "pipe":
        return lambda key, data: s3fs.S3FileSystem().pipe(f"{bucket}/{key}", data)
    if way == "file":

        def write(key, data):
            with s3fs.S3FileSystem().open(f"{bucket}/{key}", "wb") as file:
                file.write(data)

        return write
    s3 = boto3.client("s3")
    if way == "put_object":
        return lambda key, data: s3.put_object(Bucket=bucket, Key=key, Body=data)
    return lambda key, data: s3.upload_fileobj(io.BytesIO(data), bucket, key)


class Uploading(logging.Handler):
    """Stores the program's records, and ignores those that its own upload causes."""

    def __init__(self, upload):
        super().__init__()
        self._upload, self._busy = upload, False

    def emit(self, record):
        if self._busy or record.name != "program":
            calls.append(record.name)
            return
        self._busy = True
        try:
            self._upload(record.msg, record.msg.encode() + PADDING)
        finally:
            self._busy = False


def handler(way, level, thread="main"):
    logging.basicConfig(level=level, handlers=[Uploading(uploader(way))])
    logging.captureWarnings(True)

    def log():
        for number in range(2):
            logging.getLogger("program").error(f"{way}-{level}-{thread}-{number}")

    if thread == "main":
        log()
    else:
        (other := threading.Thread(target=log)).start()
        other.join()
    wait_for_records()


def wait_for_records():
    wait_until(lambda: all(thread.name != "objstore-log" for thread in threading.enumerate()))


def memory_handler(way):
    """It flushes again if it gets a record during its flush, and then forgets the others."""
    os.environ["OBJSTORE_DEVICES"] = "mlx5_7"
    target = Uploading(uploader(way))
    logging.basicConfig(level="INFO", handlers=[logging.handlers.MemoryHandler(3, 99, target)])
    logging.captureWarnings(True)
    for number in range(3):
        logging.getLogger("program").error(f"memory-{way}-{number}")


def handler_during_first_call():
    """Another thread is opening the client, and waits for the handler's lock to log that."""
    upload, has_logged = uploader("client"), threading.Event()
    logging.basicConfig(level="INFO", handlers=[inner := Uploading(upload)])
    inner.filter = lambda record: (logging.Handler.filter(inner, record), has_logged.set())[0]
    with inner.lock:
        (other := threading.Thread(target=upload, args=("first", b"first"))).start()
        has_logged.wait()
        logging.getLogger("program").error("during")
    other.join()


def handler_without_adapter(way):
    os.environ["OBJSTORE_DEVICES"] = "mlx5_7"
    handler(way, "WARNING")
    assert calls or way == "upload_fileobj"  # The package has warned within the handler.


def handler_and_finalizer():
    def log(*_):
        if threading.current_thread() is not threading.main_thread():
            logging.getLogger("finalizer").error("collected")

    gc.callbacks.append(log)
    gc.set_threshold(20)
    handler("client", "ERROR")
    assert "finalizer" in calls


def locked(result=None):
    with lock:
        calls.append(result)
    return result


def progress():
    client = Client(part_size=5 * MIB)
    with lock:
        for data in (PADDING, 11 * PADDING):
            client.put_from(bucket, "key", data, progress=lambda done, _: locked(done))
            client.get_into(bucket, "key", bytearray(data), progress=lambda done, _: locked(done))
    assert calls.count(MIB) >= 2
    assert calls.count(11 * MIB) == 2


def credentials_function():
    with lock:
        Client(credentials=lambda: locked(TemporaryCredentials(*KEYS))).put_from(
            bucket, "key", PADDING
        )
    assert calls


def refreshable_credentials():
    def fetch(hours):
        expiry = (datetime.now(timezone.utc) + timedelta(hours=hours)).isoformat()
        return {"access_key": KEYS[0], "secret_key": KEYS[1], "token": None, "expiry_time": expiry}

    source = RefreshableCredentials.create_from_metadata(fetch(0), lambda: locked(fetch(1)), "test")
    with lock:
        Client(credentials=source).put_from(bucket, "key", PADDING)
    assert calls


def credentials_class():
    class Own(Credentials):
        def get_frozen_credentials(self):
            return locked(super().get_frozen_credentials())

    with lock:
        Client(credentials=Own(*KEYS)).put_bytes(bucket, "key", b"data")
    assert calls


def warning_hook(way):
    os.environ["OBJSTORE_DEVICES"] = "mlx5_7"
    warnings.showwarning = lambda _, category, *__: locked(category)
    with lock:
        if way == "client":
            Client().put_from(bucket, "key", PADDING)
        else:
            uploader("file")("key", PADDING)
    assert FallbackWarning in calls


def handler_with_another_lock():
    """As loguru and tqdm have one."""
    logging.basicConfig(level="INFO", handlers=[inner := logging.Handler()])
    inner.emit = lambda record: locked(record.name)
    with lock:
        Client().put_from(bucket, "key", PADDING)
    assert "botocore.credentials" in calls


def run(case):
    faulthandler.dump_traceback_later(PATIENCE_SECONDS, exit=True)
    try:
        name, *arguments = case.split(":")
        globals()[name](*arguments)
    except BaseException:  # noqa: BLE001
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


for case in cases:
    if (pid := os.fork()) == 0:
        run(case)
    assert os.waitpid(pid, 0)[1] == 0, case
