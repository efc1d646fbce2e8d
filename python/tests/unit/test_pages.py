"""Which destinations get huge pages."""

import itertools
import mmap

import pytest

from objstore_rdma._buffers.memory import Memory
from objstore_rdma._verbs import pages

MIB = 1 << 20


@pytest.fixture
def advice(monkeypatch):
    given = []
    monkeypatch.setattr(pages, "_madvise", lambda *arguments: given.append(arguments))
    monkeypatch.setattr(pages, "_ranges", itertools.count())
    return given


def new_memory():
    return Memory.of(mmap.mmap(-1, 8 * MIB, flags=mmap.MAP_PRIVATE), writable=True)


def test_only_large_unused_memory_is_advised(advice):
    new, used = new_memory(), new_memory()
    used.view[:] = bytes(used.size)
    for memory in used, new.slice(0, 5 * MIB), new.slice(64, 7 * MIB):
        pages.prefer_huge_pages(memory)
    assert advice == [(new.address, 7 * MIB + 64, mmap.MADV_HUGEPAGE)]


def test_the_advice_cannot_use_up_the_mappings_of_a_process(advice):
    memory = new_memory()
    for _ in range(2 * pages._MAX_RANGES):
        pages.prefer_huge_pages(memory)
    assert len(advice) == pages._MAX_RANGES
