"""The main thread hands its work over, and finalizers get a lane of their own."""

import gc
import os
import signal
import sys
import threading
import time
from unittest.mock import Mock

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import RevocationError
from objstore_rdma._threads import handover
from objstore_rdma._threads.job import Job
from objstore_rdma._verbs import fork


@pytest.fixture
def press(no_collections):
    """Presses Ctrl-C from another thread, and waits for its handler."""
    handled = []

    def handle(*_):
        handled.append(True)
        raise KeyboardInterrupt

    def press():
        count = len(handled)
        signal.raise_signal(signal.SIGUSR2)  # this does not wake the main thread
        wait_until(lambda: len(handled) > count, "the handler")

    previous = signal.signal(signal.SIGUSR2, handle)
    yield press
    signal.signal(signal.SIGUSR2, previous)


def until_cancelled():
    wait_until(lambda: handover.current_task().cancelled, "the cancellation")


def test_only_the_main_thread_hands_over():
    def compare():
        return threading.get_ident(), handover.run(threading.get_ident)

    helper, nested = handover.run(compare)
    assert threading.get_ident() != helper == nested


def test_without_threads_the_main_thread_does_the_work(monkeypatch):
    wait_until(lambda: not handover._idle[0], "idle helpers to end")
    monkeypatch.setattr(handover, "_thread", Mock(start_new_thread=Mock(side_effect=RuntimeError)))
    assert handover.run(threading.get_ident) == threading.get_ident()


def test_a_second_interrupt_does_not_end_the_call_before_its_work(press):
    steps = []

    def work():
        press()
        until_cancelled()
        wait_until(lambda: sys._current_frames()[main].f_back.f_code.co_name == "stop")
        press()
        time.sleep(2 * handover.POLL_SECONDS)
        steps.append("revoked")

    main = threading.get_ident()
    with pytest.raises(KeyboardInterrupt):
        handover.run(work)
    assert steps == ["revoked"]


def test_an_interrupt_does_not_hide_a_failed_revocation(press):
    def work():
        press()
        until_cancelled()
        raise RevocationError

    with pytest.raises(RevocationError):
        handover.run(work)


def test_an_interrupt_reaches_later_jobs_but_not_those_of_a_finalizer(press):
    outcomes = []

    def pause():
        try:
            outcomes.append(Job().pause())
        except handover.CancelledError:
            outcomes.append("cancelled")

    @handover.entry
    def work():
        press()
        until_cancelled()
        pause()
        handover.entry(pause)()

    with pytest.raises(KeyboardInterrupt):
        work()
    handover.entry(pause)()
    assert outcomes == ["cancelled", None, None]


@pytest.mark.parametrize("commits", [False, True])
def test_an_interrupt_lets_a_commit_be_answered(monkeypatch, commits):
    monkeypatch.setattr("objstore_rdma._threads.job._COMMIT_SECONDS", PATIENCE_SECONDS)
    monkeypatch.setattr("objstore_rdma._threads.job.shut_down", shut_down := Mock())
    job = Job()
    with job.watching(Mock(), commits=commits):
        (thread := threading.Thread(target=job.interrupt)).start()
        thread.join(0.1 if commits else None)
    thread.join()
    assert shut_down.called != commits


def test_a_finalizer_on_a_starting_thread_is_inside_the_package():
    levels, started, ended = {}, [], threading.Event()

    def note(*_):
        levels.setdefault(threading.get_native_id(), set()).add(handover.level())

    def collect():
        started.append(threading.get_native_id())
        while started[0] not in levels:  # It does nothing while another thread collects.
            gc.collect()
        ended.set()

    thresholds = gc.get_threshold()
    gc.callbacks.append(note)
    gc.set_threshold(1)
    try:
        handover.at_level(1, lambda: handover.start(collect))
        ended.wait()
    finally:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(note)
    assert levels[started[0]] == {1}


def test_progress_callbacks_use_the_programs_lane():
    levels = []
    handover.entry(lambda: Job(1, 1, lambda *_: levels.append(handover.level())).advance(1))()
    assert levels == [0]


def test_a_handler_that_interrupts_a_fork_can_register_memory():
    gate = fork._Gate()
    gate.before_fork()
    handover.run(lambda: gate.enter("region"))
    gate.after_fork()
    assert not gate.leave("region")


@pytest.mark.filterwarnings("ignore:.*multi-threaded")
def test_a_forked_child_has_helpers_of_its_own():
    handover.run(int)
    if (pid := os.fork()) == 0:
        signal.alarm(PATIENCE_SECONDS)
        os._exit(handover.run(int))
    assert os.waitpid(pid, 0)[1] == 0
