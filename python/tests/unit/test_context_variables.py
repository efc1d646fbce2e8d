"""A finalizer that reads a context variable does not keep its value alive (see _threads)."""

import contextvars
import gc
import re
from pathlib import Path

import pytest

import objstore_rdma
from objstore_rdma import _deadline
from objstore_rdma._threads import caller, handover


def within_a_deadline():
    with objstore_rdma.deadline(60):
        pass


@pytest.mark.parametrize(
    ("block", "read"),
    [
        (lambda: handover.at_level(1, int), handover.level),
        (within_a_deadline, _deadline.current.get),
    ],
    ids=["level", "deadline"],
)
def test_a_value_ends_with_its_block_although_finalizers_read_it(block, read):
    def finalize(*_):
        read()

    def run():
        caller.current.set(None)  # Removing the only variable of a context allocates less.
        before = read()
        block()
        assert read() is before

    thresholds = gc.get_threshold()
    gc.callbacks.append(finalize)
    gc.set_threshold(1)
    try:
        for _ in range(100):
            contextvars.Context().run(run)
    finally:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(finalize)


def test_the_package_resets_no_context_variable():
    sources = Path(objstore_rdma.__file__).parent.rglob("*.py")
    assert [path.name for path in sources if re.search(r"\.reset\(\w", path.read_text())] == []
