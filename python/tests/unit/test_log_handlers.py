"""Which records reach a handler that calls the package, and when."""

import logging
import threading
from functools import partial

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import TemporaryCredentials
from objstore_rdma._deadline import NEVER
from objstore_rdma._net.credentials import CredentialCache, Renewer, SigningKeys
from objstore_rdma._threads import handover, log_handlers


def inside(work):
    return handover.entry(work)()


class Recording(logging.Handler):
    def __init__(self):
        super().__init__()
        self.seen = []

    def emit(self, record):
        self.seen.append(record.msg)

    def log(self, text, name="program", level=logging.INFO):
        self.handle(logging.makeLogRecord({"msg": text, "name": name, "levelno": level}))

    def delivered(self):
        wait_until(lambda: all(t.name != "objstore-log" for t in threading.enumerate()))
        return self.seen


@pytest.fixture
def handler():
    return Recording()


def test_our_records_arrive_after_the_lock_is_free(handler):
    handler.addFilter(wanted := lambda record: record.msg != "unwanted")

    def work():
        handler.log("unwanted")
        handler.log("a finalizer's")
        handler.log("chatter", "botocore.credentials")
        handler.log("a warning", "botocore.credentials", logging.WARNING)

    with handler.lock:
        inside(work)
        assert handler.seen == []
    assert (handler.delivered(), handler.filters) == (["a finalizer's", "a warning"], [wanted])


def test_the_programs_other_threads_wait_as_usual(handler):
    other = threading.Thread(target=handler.log, args=("chatter", "botocore"))
    filtered = threading.Event()
    handler.filter = lambda record: (logging.Handler.filter(handler, record), filtered.set())[0]
    with handler.lock:
        inside(lambda: (other.start(), filtered.wait(PATIENCE_SECONDS)))
    other.join()
    assert handler.seen == ["chatter"]


def test_a_handler_that_is_not_held_gets_records_at_once(handler):
    assert inside(lambda: handler.log("chatter", "botocore") or len(handler.seen)) == 1


def test_the_records_that_wait_have_a_bound(handler, monkeypatch):
    monkeypatch.setattr(log_handlers, "_MAX_RECORDS", 2)
    with handler.lock:
        inside(lambda: [handler.log(number) for number in range(5)])
    assert handler.delivered() == [3, 4]


def test_a_warning_of_every_upload_does_not_go_on_forever(handler):
    def upload(record):
        handler.seen.append(record.msg)
        if len(handler.seen) < 9:
            inside(partial(handler.log, "a warning"))

    handler.emit = upload
    handler.log("first")
    assert handler.delivered() == ["first", "a warning"]


def test_a_handler_does_not_wait_for_a_sign_in_that_waits_for_it(handler):
    began = threading.Event()

    def fetch():
        if not began.is_set():
            began.set()
            handler.log("signing in")
        return TemporaryCredentials("key", "secret")

    keys = SigningKeys(Renewer(fetch, CredentialCache()))
    other = threading.Thread(target=handover.Task(partial(keys.get, NEVER)).execute)
    filtered = threading.Event()
    handler.filter = lambda _: filtered.set() is None
    with handler.lock:
        other.start()
        filtered.wait(PATIENCE_SECONDS)
        assert inside(partial(keys.get, NEVER)).access_key == "key"
    other.join()
