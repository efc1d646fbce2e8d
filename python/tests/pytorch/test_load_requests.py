"""How many requests the loads of large models plan. No tensor gets pages, and no server runs."""

import itertools
import random

import pytest
import torch

from objstore_rdma._torch.loader import Loader
from objstore_rdma._torch.tensors import StoredTensor
from objstore_rdma._transfer.read_plan import plan_reads

KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
DENSE = [8 * KIB, *(n * MIB for n in (32, 8, 8, 32)), 8 * KIB, *[112 * MIB] * 3]
LAYERS = [
    *([n * MIB] for n in (1, 3, 5, 8, 33, 39, 40, 65, 103, 104, 129, 1024)),
    *([int(2 ** random.Random(seed).uniform(21, 30))] for seed in range(10)),
    DENSE,
    [size // 8 for size in DENSE],
    [4 * KIB, *(n * MIB for n in (16, 2, 2, 16)), 512 * KIB, *[3 * MIB] * 384],
]


class Planning:
    """Stands in for Reads."""

    def __init__(self):
        self.sizes = []

    def start(self, ranges, limits):
        self.sizes += [w.size for w in plan_reads(ranges, 64 * MIB, limits, read_gaps=True)]

    def finish(self, ticket):
        pass

    def check_process(self):
        pass


def stored(layer, gap=0):
    """Yields the matrices of a model of about 4 GiB, each with its file."""
    at = 0
    for size in itertools.cycle(layer):
        if at >= 4 * GIB:
            return
        yield at // GIB, StoredTensor.contiguous(at % GIB, torch.uint8, (8, size // 8))
        at += size + gap


def load(sources):
    reads, size = Planning(), sum(source.nbytes for _, source in sources)
    loader = Loader(reads, size)
    targets = [torch.empty(source.shape, dtype=source.dtype) for _, source in sources]
    for (file, source), target in zip(sources, targets, strict=True):
        loader.add(file, source, target)
    loader.flush()
    return reads.sizes


def stream(sources):
    reads, cpu = Planning(), torch.device("cpu")
    assert sum(1 for _ in Loader(reads, GIB).stream(sources, GIB, cpu)) == len(sources)
    return reads.sizes


@pytest.mark.parametrize(("read", "gap"), [(load, 0), (load, 949), (stream, 0)])
def test_a_gib_takes_at_most_31_requests_beside_those_for_headers(read, gap):
    for layer in LAYERS:
        sizes = read(list(stored(layer, gap)))
        assert sum(sizes) > 3.9 * GIB
        assert len(sizes) <= 31 * sum(sizes) / GIB, layer


@pytest.mark.parametrize("starts", [(0, 0), (3, 0), (7, 0), (0, 1)], ids=str)
def test_an_eighth_of_each_tensor_reads_no_other_byte(starts):
    def eighth(source):
        columns = source.shape[1] // 8
        if starts[1]:
            return source.narrow((0, columns), (8, columns))
        return source.narrow(starts, (1, 8 * columns))

    for layer in [8 * MIB], [MIB, 112 * MIB]:
        sources = [(file, eighth(source)) for file, source in stored(layer, 949)]
        assert sum(load(sources)) == sum(source.nbytes for _, source in sources)
