"""The parsers and the slicing, against PyTorch and the safetensors library, without a server."""

import io
import json
import pickle
import random
import zipfile
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import safetensors.torch
import torch
from support import assert_same, mutations, noise

from objstore_rdma._torch import archive, loader, model, safetensors_header, values
from objstore_rdma._torch.folder import Folder
from objstore_rdma._torch.tensors import Spans, StoredTensor


@pytest.mark.parametrize("path", ["s3://b/x/y", "s3://b/x/y/", "S3://b/x/y", Path("s3://b/x/y")])
def test_spellings_of_a_path(path):
    assert Folder.parse(f"{path}//./z").prefix == "x/y/z/"
    assert Folder.parse(path) == Folder("b", "x/y/")


@pytest.mark.parametrize("path", ["", "b/x", "/tmp/x", "s3://", "s3:///x", "gs://b/x"])
def test_other_paths_are_refused(path):
    with pytest.raises(ValueError, match="s3://bucket/prefix"):
        Folder.parse(path)


def entry(**fields):
    return {"dtype": "I16", "shape": [2], "data_offsets": [0, 4]} | fields


@pytest.mark.parametrize(
    ("header", "message"),
    [
        ([], "not a JSON object"),
        ({"a": 1}, "not a JSON object"),
        ({"a": entry(dtype=["I16"])}, "unknown type"),
        ({"a": entry(shape=[-1, -2])}, "invalid shape"),
        ({"a": entry(shape=[True, 2])}, "invalid shape"),
        ({"a": entry(shape=[0, 1 << 62, 4])}, "invalid shape"),
        ({"a": entry(shape=[3])}, "has 4 bytes"),
        ({"a": entry(data_offsets=[0, 4.0])}, "invalid offsets"),
        ({"a": entry(data_offsets=[1, 5])}, "starts at"),
        ({"a": entry(), "b": entry()}, "starts at"),
        ({}, "but the file has"),
        ({"a": entry(), "__metadata__": {"step": 1}}, "strings"),
        (b'{"a":1,"a":1}', "twice"),
        pytest.param(b"[" * 1_000_000, "nested", id="deep"),
    ],
)
def test_header_defects_are_named(header, message):
    text = header if isinstance(header, bytes) else json.dumps(header).encode()
    with pytest.raises(ValueError, match=message):
        safetensors_header.parse(text, 8 + len(text) + 4)


def test_fuzzed_headers_parse_as_in_the_library():
    tensors = {"first": torch.arange(6).view(2, 3), "empty": torch.ones(0), "last": torch.ones(())}
    file = safetensors.torch.save(tensors, {"format": "pt"})
    end = 8 + int.from_bytes(file[:8], "little")
    accepted = 0
    for text in mutations(file[8:end], random.Random(1), 10_000):
        mutant = len(text).to_bytes(8, "little") + text + file[end:]
        try:
            expected = dict(safetensors.deserialize(mutant))
        except safetensors.SafetensorError:
            expected = None
        try:
            actual = {
                name: {"dtype": e.dtype, "shape": list(e.shape), "data": mutant[e.start : e.end]}
                for name, e in safetensors_header.parse(text, len(mutant)).tensors.items()
            }
            accepted += 1
        except ValueError:
            actual = None
        assert actual == expected, text
    assert accepted > 100


def test_fuzzed_weight_maps_stay_in_their_folder():
    text = json.dumps({"metadata": {"size": 1}, "weight_map": {"a": "./1", "b": "2"}}).encode()
    accepted = 0
    for mutant in mutations(text, random.Random(4), 3000):
        try:
            keys = model.parse_weight_map(mutant, "m/index")
        except ValueError:
            continue
        accepted += 1
        assert keys.keys() == json.loads(mutant)["weight_map"].keys()
        assert all(key.startswith("m/") for key in keys.values())
    assert 100 < accepted < 3000


def saved(value):
    file = io.BytesIO()
    torch.save(value, file)
    return file.getvalue()


def test_pytorch_loads_a_framed_tensor_above_4_gib(tmp_path):
    size = (4 << 30) + 5
    head, tail = archive.frame(torch.uint8, (size,))
    with open(tmp_path / "sparse", "wb") as file:
        file.write(head + b"\1")
        file.seek(len(head) + size - 1)
        file.write(b"\2" + tail)
    tensor = torch.load(tmp_path / "sparse", mmap=True, weights_only=True)
    assert (tensor.shape, tensor[0].item(), tensor[-1].item()) == ((size,), 1, 2)
    with zipfile.ZipFile(tmp_path / "sparse") as file:
        assert file.getinfo("archive/data/0").file_size == size
    (tmp_path / "sparse").unlink()


def test_unusual_archives_are_left_to_pytorch():
    plain = torch.ones(3, dtype=torch.complex64)
    files = [saved(value) for value in [plain.conj(), plain.to_sparse(), [plain], 7]]
    for file in [*files, saved(plain).replace(b"little", b"big   ")]:
        assert archive.locate(file[: archive.HEAD_BYTES], 0, len(file)) is None


def test_fuzzed_archives_never_point_outside_themselves():
    file = saved(torch.ones(40, 50))
    located = set()
    for head in mutations(file[: archive.HEAD_BYTES], random.Random(2), 5000):
        if tensor := archive.locate(head, 0, len(file)):
            located.add(tensor)
            rest = torch.empty((len(file) - tensor.offset) // tensor.dtype.itemsize)
            rest.as_strided(tensor.shape, tensor.strides)  # raises if it is out of bounds
    assert len(located) > 10


class OneObject:
    """Stands in for Reads. Transfers land as late as they may, and in reverse order."""

    def __init__(self, data):
        self.data, self.calls, self.pending, self.most_pending = data, [], [], 0

    def start(self, ranges, _limits):
        self.calls.append(ranges["file"])
        self.pending.append(ranges["file"])
        self.most_pending = max(self.most_pending, len(self.pending))
        return ranges["file"]

    def finish(self, ticket):
        while ticket in self.pending:
            for offset, memory in reversed(self.pending.pop()):
                memory.view[:] = self.data[offset : offset + memory.size]

    def load(self, *pairs):
        reads = loader.Loader(self, 0)
        for source, target in pairs:
            reads.add("file", source, target)
        reads.flush()


def test_the_last_of_overlapping_targets_wins(monkeypatch):
    monkeypatch.setattr(loader, "_MAX_SCRATCH_BYTES", 1500)
    rng, stored = random.Random(5), torch.arange(1000, dtype=torch.int32)
    for case in range(50):
        actual, expected = torch.zeros(2, 60, dtype=torch.int32)
        pairs, spans, filled = [], Spans(), set()
        for _ in range(30):
            start, count, source = rng.randrange(55), rng.randint(1, 5), rng.randrange(900)
            target, places = actual[start : start + count], set(range(start, start + count))
            expected[start : start + count] = stored[source : source + count]
            pairs.append((StoredTensor.contiguous(4 * source, torch.int32, [count]), target))
            assert spans.covers(target) == (places <= filled)
            assert spans.add(target) == bool(places & filled)
            filled |= places
        OneObject(stored.numpy().tobytes()).load(*pairs)
        assert_same(actual, expected, f"case {case}")


@pytest.mark.parametrize("scratch_bytes", [2000, 1 << 20])
def test_random_slices_of_random_layouts(monkeypatch, scratch_bytes):
    monkeypatch.setattr(loader, "_MAX_SCRATCH_BYTES", scratch_bytes)
    rng = random.Random(3)

    def strided(shape, dtype):
        order = rng.sample(range(len(shape)), len(shape))
        step = rng.choice([1, 1, 2])
        base = torch.rand([shape[dim] for dim in order] + [step], dtype=dtype)[..., -1]
        return base.permute([order.index(dim) for dim in range(len(shape))])

    for case in range(200):
        shape = [rng.choice([1, 3, 8, 40]) for _ in range(rng.randint(0, 3))]
        tensor = strided([rng.choice([n, n, n, 1]) for n in shape], torch.float64).expand(shape)
        file = saved(tensor)
        source = archive.locate(file[: archive.HEAD_BYTES], 3, len(file))
        starts = [rng.choice([0, rng.randrange(n)]) for n in shape]
        box = tuple(slice(start, start + rng.randint(1, 50)) for start in starts)
        expected = tensor[box]
        targets = [strided(expected.shape, dtype) for dtype in (torch.float64, torch.float32)]
        OneObject(b"pad" + file).load(*[(source.narrow(starts, t.shape), t) for t in targets])
        for target in targets:
            assert_same(target, expected.to(target.dtype), f"case {case}")


def test_columns_are_read_exactly_and_in_place():
    tensor, target = noise(torch.int32, 10, 300), noise(torch.int32, 10, 100)
    client = OneObject(tensor.numpy().tobytes())
    source = StoredTensor.contiguous(0, tensor.dtype, tensor.shape)
    client.load((source.narrow((0, 50), target.shape), target))
    assert_same(target, tensor[:, 50:150])
    assert [(m.address, m.size) for _, m in client.calls[0]] == [
        (r.data_ptr(), 400) for r in target
    ]
    with pytest.raises(ValueError, match="exceed"):
        source.narrow((0, 201), target.shape)


def test_conversion_reuses_bounded_scratch_memory(monkeypatch):
    monkeypatch.setattr(loader, "_MAX_SCRATCH_BYTES", 1 << 17)
    tensor, target = torch.rand(1 << 20), torch.empty(1 << 20, dtype=torch.bfloat16)
    client = OneObject(tensor.numpy().tobytes())
    client.load((StoredTensor.contiguous(0, tensor.dtype, tensor.shape), target))
    assert_same(target, tensor.bfloat16())
    used = [memory for ranges in client.calls for _, memory in ranges]
    assert sum({m.address: m.size for m in used}.values()) <= 2 << 17
    assert client.most_pending > 1


@pytest.mark.parametrize("full", [False, True])
def test_a_gpu_converts_in_its_own_memory_unless_it_is_full(monkeypatch, full):
    """No GPU is needed: these tensors only claim to be on one."""
    host_empty, host_copy, events = torch.empty, torch.Tensor.copy_, []
    tensor, target = torch.rand(100), torch.empty(100, dtype=torch.bfloat16)
    on_gpu, relaxed = {target.data_ptr()}, []

    @contextmanager
    def relax():
        relaxed.append(True)
        try:
            yield
        finally:
            relaxed.pop()

    def record(event):
        events.append(event if relaxed else f"{event}, breaking a capture")

    def empty(size, dtype, device):
        scratch = host_empty(size, dtype=dtype)
        if device != "cpu":
            record(f"allocate on {device}")
            if full:
                raise torch.OutOfMemoryError
            on_gpu.add(scratch.data_ptr())
        return scratch

    with monkeypatch.context() as patch:
        patch.setattr("objstore_rdma._torch.tensors.RelaxedCapture", relax)
        patch.setattr(torch, "empty", empty)
        patch.setattr(torch.Tensor, "copy_", lambda *pair: record("copy") or host_copy(*pair))
        patch.setattr(torch.Tensor, "is_cuda", property(lambda one: one.data_ptr() in on_gpu))
        patch.setattr(torch.Tensor, "device", property(lambda _: "cuda:1"))
        stream = SimpleNamespace(synchronize=lambda: record("wait"))
        patch.setattr(torch.cuda, "current_stream", lambda _: stream)
        source = StoredTensor.contiguous(0, tensor.dtype, tensor.shape)
        OneObject(tensor.numpy().tobytes()).load((source, target))
    assert events == ["allocate on cuda:1", "copy", "wait"][: 3 - full]
    assert_same(target, tensor.bfloat16())


def test_a_damaged_value_loads_as_plain_data_or_fails():
    def load(data):
        return values._DataUnpickler(io.BytesIO(data)).load()

    data = pickle.dumps([np.arange(2), np.cos(1), io.BytesIO(b"a"), {1}], protocol=2)
    loaded = 0
    for mutant in mutations(data, random.Random(0), 2000):
        try:
            value = load(mutant)
        except Exception:  # noqa: BLE001 - a damaged pickle can raise anything
            continue
        loaded += 1
        for item in value if isinstance(value, list) else [value]:
            assert not isinstance(item, np.ndarray) or item.dtype.kind in "biufc", mutant
    assert 0 < loaded < 2000
