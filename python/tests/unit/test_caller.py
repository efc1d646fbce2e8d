"""The program's code runs on the thread that called, also when signals interrupt it."""

import signal
import threading
from contextlib import ExitStack
from functools import partial

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import deadline
from objstore_rdma._deadline import SharedStep, current
from objstore_rdma._threads import caller, handover
from objstore_rdma._threads.job import Job

MAIN = threading.main_thread().ident


def inside(work):
    return handover.entry(work)()


def test_an_errand_keeps_its_level_and_returns_its_outcome():
    def where():
        return threading.get_ident(), handover.level()

    assert inside(partial(caller.ask, where)) == (MAIN, 1)

    @inside
    def _():
        with pytest.raises(KeyError):
            caller.ask({}.popitem)


def test_progress_of_all_threads_reaches_the_caller():
    threads = set()

    def work():
        job = Job(4, 8, lambda *_: threads.add(threading.get_ident()))
        job.run([partial(job.advance, 1)] * 8)

    inside(work)
    assert threads == {MAIN}


def test_a_finalizer_keeps_its_errands():
    helper, errand = inside(
        lambda: inside(lambda: (threading.get_ident(), caller.ask(threading.get_ident)))
    )
    assert MAIN != helper == errand


@pytest.mark.parametrize(("seconds", "is_main"), [(None, True), (PATIENCE_SECONDS, False)])
def test_a_caller_with_a_deadline_runs_no_step(seconds, is_main):
    step = partial(caller.ask, threading.get_ident)
    with deadline(seconds):
        assert (inside(partial(SharedStep().run, step, current.get())) == MAIN) == is_main


def test_an_interrupt_in_an_errand_ends_the_call_and_no_other_errand_follows():
    outcomes = []

    def interrupt():
        raise KeyboardInterrupt

    def work():
        outcomes.append(caller.ask(interrupt, otherwise=lambda: "first"))
        outcomes.append(caller.ask(interrupt, otherwise=lambda: "second"))

    with pytest.raises(KeyboardInterrupt):
        inside(work)
    assert (outcomes, caller._errands) == (["first", "second"], [])


def test_work_that_outlives_its_call_runs_its_own_errands():
    bound = inside(
        lambda: caller.bind(partial(caller.ask, threading.get_ident), caller.current.get())
    )
    assert handover.run(bound) != MAIN


def test_a_handler_runs_the_errand_that_its_own_call_needs():
    """The errand's sender holds a lock of the lane, and the signal comes before the errand runs."""
    lock, in_handler, got_lock = threading.Lock(), threading.Event(), []

    def handle(*_):
        in_handler.set()
        wait_until(lambda: caller._errands, "the errand")
        got_lock.append(inside(partial(lock.acquire, timeout=PATIENCE_SECONDS)))

    def work():
        with lock:
            signal.raise_signal(signal.SIGUSR2)
            in_handler.wait()
            return caller.ask(threading.get_ident)

    with ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGUSR2, signal.signal(signal.SIGUSR2, handle))
        assert (inside(work), got_lock) == (MAIN, [True])
