"""Runs programs that stop, each in a forked process, and prints their exit statuses.

    stopping_programs.py s3fs|objstore FOLDER < programs.json

Program N writes b"new" to FOLDER/N/file, and may save FOLDER/N/checkpoint.
"""

import asyncio
import atexit
import gc
import json
import multiprocessing
import os
import pickle
import signal
import sys
import threading
from contextlib import closing

import fsspec
import s3fs
from aiobotocore.session import AioSession

from harness import PATIENCE_SECONDS
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem


def save_and_exit(*_):
    save()
    sys.exit(0)


def terminate(handler):
    signal.signal(signal.SIGTERM, handler)
    signal.raise_signal(signal.SIGTERM)


def close_and_terminate(file):
    terminate(lambda *_: (file.close(), save_and_exit()))


STOPS = {
    "nothing": lambda _: None,
    "ctrl-c": lambda _: signal.raise_signal(signal.SIGINT),
    "sigterm": lambda _: terminate(signal.SIG_DFL),
    "sigterm saves": lambda _: terminate(save_and_exit),
    "sigterm fails": lambda _: terminate(lambda *_: sys.exit(143)),
    "sigterm closes": close_and_terminate,
    "exit": lambda _: sys.exit(),
    "exit 0": lambda _: sys.exit(0),
    "exit 99": lambda _: sys.exit(99),
    "exit with text": lambda _: sys.exit("stopped"),
    "crash": lambda _: 1 / 0,
    "crash in C": lambda file: pickle.dump(threading.Lock(), file),
}
OPENERS = {
    "wb": lambda: fs.open(path, "wb"),
    "w": lambda: fs.open(path, "w"),
    "ab": lambda: fs.open(path, "ab"),
    "a": lambda: fs.open(path, "a"),
    "wb gzip": lambda: fs.open(path, "wb", compression="gzip"),
    "w gzip": lambda: fs.open(path, "w", compression="gzip"),
    "wb url": lambda: fsspec.open(f"s3://{path}", "wb", session=session),
    "a url": lambda: fsspec.open(f"s3://{path}", "a", session=session),
    "w gzip url": lambda: fsspec.open(f"s3://{path}", "w", compression="gzip", session=session),
}
held = []


def save():
    with fs.open(f"{fs._parent(path)}/checkpoint", "wb") as file:
        file.write(b"saved")


def start():
    return OPENERS[opener]().__enter__()


def train(file):
    file.write(b"new" if "b" in opener else "new")
    STOPS[stop](file)


def in_except():
    file = start()
    try:
        train(file)
    except BaseException:  # noqa: BLE001
        file.close()
        save()


def in_except_with_raise():
    file = start()
    try:
        train(file)
    except BaseException:
        file.close()
        raise


def in_finally():
    file = start()
    try:
        train(file)
    finally:
        file.close()
        save()


def never():
    train(start())


def never_but_caught():
    try:
        never()
    except BaseException:  # noqa: BLE001
        save()


def never_and_held():
    held.append(start())
    train(held[0])


def at_exit():
    file = start()
    atexit.register(file.close)
    train(file)


def in_a_worker():
    worker = multiprocessing.get_context("fork").Process(target=lambda: (connect(), in_finally()))
    worker.start()
    worker.join()
    sys.exit(worker.exitcode)


def by_another_block():
    with closing(start()) as file:
        train(file)


def by_its_block():
    with OPENERS[opener]() as file:
        train(file)


def by_its_block_and_caught():
    try:
        by_its_block()
    except BaseException:  # noqa: BLE001
        save()


def by_a_dropped_generator():
    def files():
        with OPENERS[opener]() as file:
            yield file

    def loop():
        for file in files():
            train(file)
            break

    try:
        loop()
    except BaseException:  # noqa: BLE001
        save()


CLOSERS = {
    closer.__name__: closer
    for closer in (
        *(in_except, in_except_with_raise, in_finally, never, never_but_caught, never_and_held),
        *(at_exit, in_a_worker, by_another_block, by_its_block, by_its_block_and_caught),
        by_a_dropped_generator,
    )
}


def connect():
    global fs  # noqa: PLW0603
    fs = fsspec.filesystem("s3", session=session)
    fs.exists(path)  # s3fs cannot make its first request in an exit handler


async def load_models():
    async with session.create_client("s3"):
        pass


def unless_exiting(close):
    """Once the interpreter has stopped s3fs's thread, s3fs stores nothing, and may hang."""
    return lambda file: sys.is_finalizing() or close(file)


if __name__ == "__main__":
    kind = {"s3fs": s3fs.S3FileSystem, "objstore": ObjstoreFileSystem}[sys.argv[1]]
    fsspec.register_implementation("s3", kind, clobber=True)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore it
    session = AioSession()
    asyncio.run(load_models())
    s3fs.S3File.close = unless_exiting(s3fs.S3File.close)
    gc.freeze()  # exits are much faster
    for index, (opener, stop, closer) in enumerate(json.load(sys.stdin)):  # noqa: B007
        path = f"{sys.argv[2]}/{index}/file"
        if not os.fork():
            signal.alarm(PATIENCE_SECONDS)
            connect()
            CLOSERS[closer]()
            break
        print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
