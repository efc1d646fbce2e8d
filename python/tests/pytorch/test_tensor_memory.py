import pytest
import torch
import torch.distributed as dist
from torch.distributed.tensor import DTensor, init_device_mesh
from torch.multiprocessing.reductions import StorageWeakRef

from objstore_rdma._buffers.memory import Memory


@pytest.mark.parametrize("dtype", [torch.bfloat16, torch.float8_e4m3fn, torch.complex64])
@pytest.mark.parametrize(("index", "start", "count"), [(1, 4, 4), ((2, 1), 9, 1), (slice(0), 0, 0)])
@pytest.mark.parametrize("wrap", [torch.Tensor.detach, torch.nn.Parameter])
def test_writing_changes_exactly_the_views_elements(dtype, index, start, count, wrap):
    whole = torch.zeros(3, 4, dtype=dtype)
    memory = Memory.of(wrap(whole[index]), writable=True)
    memory.view[:] = b"\1" * memory.size
    changed = whole.view(torch.uint8).flatten().nonzero().flatten().tolist()
    assert changed == list(range(start * dtype.itemsize, (start + count) * dtype.itemsize))


def test_a_view_keeps_the_storage_that_its_tensor_has_dropped():
    tensor = torch.ones(4)
    storage = StorageWeakRef(tensor.untyped_storage())
    view = Memory.of(tensor, writable=True).view
    tensor.data = torch.zeros(1)
    assert not storage.expired()
    del view
    assert storage.expired()


def shrunk(size):
    tensor = torch.ones(4)[1:]
    tensor.untyped_storage().resize_(size)
    return tensor


@pytest.mark.filterwarnings("ignore::UserWarning")  # PyTorch's prototype and deprecated tensors
@pytest.mark.parametrize(
    ("make", "fix"),
    [
        (lambda: torch.ones(2, 3).T, "contiguous"),
        (lambda: torch.ones(1).expand(3), "contiguous"),
        (lambda: torch.ones(2, device="meta"), "to_empty"),
        (lambda: torch.eye(2).to_sparse(), "to_dense"),
        (lambda: torch.eye(2).to_sparse_csr(), "to_dense"),
        (lambda: torch.quantize_per_tensor(torch.ones(2), 1, 0, torch.qint8), "dequantize"),
        (lambda: torch.tensor([1j]).conj(), "resolve_conj"),
        (lambda: torch.tensor([1j]).conj().imag, "resolve_neg"),
        (lambda: torch.nested.nested_tensor([torch.ones(1)]), "unbind"),
        (lambda: torch.masked.masked_tensor(torch.ones(1), torch.tensor([True])), "plain tensor"),
        (torch.nn.UninitializedParameter, "uninitialized"),
        (lambda: shrunk(0), "state_dict"),
        (lambda: shrunk(12), "state_dict"),
    ],
)
def test_a_tensor_that_is_not_plain_bytes_is_refused_with_the_fix(make, fix):
    tensor = make()
    with pytest.raises((TypeError, ValueError), match=fix):
        Memory.of(tensor, writable=False)


def test_a_dtensor_is_refused_but_its_local_shard_is_not(monkeypatch):
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "lo")
    dist.init_process_group("gloo", store=dist.HashStore(), rank=0, world_size=1)
    try:
        tensor = DTensor.from_local(torch.ones(2), init_device_mesh("cpu", (1,)))
        with pytest.raises(TypeError, match="to_local"):
            Memory.of(tensor, writable=False)
        assert Memory.of(tensor.to_local(), writable=True).size == 8
    finally:
        dist.destroy_process_group()
