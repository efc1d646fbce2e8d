"""What requests into a registered pool cost, with an adapter that only records its regions."""

import mmap
from unittest.mock import Mock

import pytest

from objstore_rdma import Client, DeadlineError
from objstore_rdma._buffers.memory import Memory
from objstore_rdma._deadline import Deadline
from objstore_rdma._threads.job import Job
from objstore_rdma._transfer.batch_plan import Destination, split_at_slices

MIB, GIB = 1 << 20, 1 << 30
MAP_NORESERVE = 0x4000


@pytest.fixture
def transport():
    client = Client("http://127.0.0.1:9", transport="http", credentials=("key", "secret"))
    with client, client._open() as transport:  # it never connects
        yield transport


@pytest.mark.parametrize("size", [GIB, 4 * GIB, 16 * GIB])
def test_a_scattered_batch_needs_one_round_of_requests(transport, size):
    pool = Memory.of(mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | MAP_NORESERVE), writable=True)
    pages = [Destination(at, at + 4096, 0) for at in range(0, size, size // 256)]
    with transport.registry.keep(pool, []):
        slices = transport.registry.slices(pool)
    requests = split_at_slices(pages, transport.config.part_size, *slices)
    assert len(requests) == transport.config.threads


def test_a_key_that_was_registered_too_late_serves_the_next_call(transport):
    pool, late = Memory.allocate(MIB), Job()
    attempt, region = Mock(), Mock(relaxed=True)
    route = Mock(uses_dc=lambda: False, dc_problem=None)

    def register(*_, **__):
        late.deadline = Deadline(at=0, seconds=1)
        return region

    rail = Mock(register=Mock(side_effect=register))
    with transport.registry.keep(pool, []):
        with pytest.raises(DeadlineError):
            transport._over_rdma(late, attempt, route, rail, pool)
        attempt.over_rc.assert_not_called()
        region.close.assert_not_called()

        transport._over_rdma(Job(), attempt, route, rail, pool)
        attempt.over_rc.assert_called_once()
        rail.register.assert_called_once()
