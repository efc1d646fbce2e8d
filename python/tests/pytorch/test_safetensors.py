import io
import json
from contextlib import nullcontext

import pytest
import safetensors.torch as library
import torch
from support import assert_same, blank, moved, noise, samples

from objstore_rdma import Client
from objstore_rdma._torch import safetensors_header
from objstore_rdma.errors import PreconditionError
from objstore_rdma.safetensors import load_file, load_into, read_header, save_file

DTYPES = """bool uint8 int8 uint16 int16 uint32 int32 uint64 int64 float8_e4m3fn float8_e5m2
    float8_e8m0fnu float16 bfloat16 float32 float64 complex64"""


@pytest.fixture
def client(cluster):
    with Client(cluster.endpoints, require_rdma=True) as client:
        yield client


@pytest.fixture
def tensors():
    return samples(DTYPES) | {
        "größe": noise(torch.float32, 512, 1024),
        "float4": noise(torch.float4_e2m1fn_x2, 3, 4),
    }


def test_the_library_loads_our_file(client, bucket, tensors, tmp_path):
    tensors |= {
        "tied": tensors["größe"],
        "transposed": torch.rand(4, 6).T,
        "conjugate": torch.rand(4, dtype=torch.complex64).conj(),
        "parameter": torch.nn.Parameter(torch.rand(3)),
    }
    save_file(client, bucket, "m", tensors, {"format": "pt"})
    (tmp_path / "m").write_bytes(client.get_bytes(bucket, "m"))
    assert_same(library.load_file(tmp_path / "m"), tensors)
    with library.safe_open(tmp_path / "m", "pt") as file:
        assert file.metadata() == {"format": "pt"}


@pytest.mark.parametrize("transport", ["dc", "rc", "http"])
def test_we_load_the_file_of_the_library(cluster, bucket, tensors, transport):
    cluster.s3.put_object(Bucket=bucket, Key="m", Body=library.save(tensors, {"a": "b"}))
    with Client(cluster.endpoints, transport=transport) as client:
        assert_same(load_file(client, bucket, "m"), tensors)
        assert getattr(client.stats(), f"{transport}_bytes") >= tensors["größe"].nbytes
        targets = blank(tensors)
        load_into(client, bucket, "m", targets)
        assert_same(targets, tensors)
        assert read_header(client, bucket, "m").metadata == {"a": "b"}


@pytest.mark.parametrize("contents", [{}, {"empty": torch.ones(0, 3)}])
def test_files_without_data(client, bucket, contents):
    save_file(client, bucket, "m", contents)
    assert_same(load_file(client, bucket, "m"), contents)


def test_an_unaligned_file_gives_aligned_tensors(client, bucket):
    tensors = {"a": noise(torch.uint8, 3), "b": noise(torch.float64, 2)}
    header = {
        "b": {"dtype": "F64", "shape": [2], "data_offsets": [3, 19]},
        "a": {"dtype": "U8", "shape": [3], "data_offsets": [0, 3]},
    }
    data = b"".join(tensor.numpy().tobytes() for tensor in tensors.values())
    text = json.dumps(header).encode().ljust(199)
    client.put_bytes(bucket, "m", len(text).to_bytes(8, "little") + text + data)
    loaded = load_file(client, bucket, "m")
    assert_same(loaded, tensors)
    assert loaded["b"].data_ptr() % 64 == 0


def test_only_the_named_tensors_are_read(client, bucket):
    tensors = {f"layer{i}": torch.rand(1 << 16) for i in range(4)}
    save_file(client, bucket, "m", tensors)
    names, before = ["layer3", "layer0", "layer1"], moved(client)
    assert_same(load_file(client, bucket, "m", names), {name: tensors[name] for name in names})
    assert 3 << 18 <= moved(client) - before < (3 << 18) + 1000
    assert list(load_file(client, bucket, "m", "layer2")) == ["layer2"]
    with pytest.raises(KeyError, match="did you mean 'layer1'"):
        load_file(client, bucket, "m", ["layer.1"])


def test_tensors_that_share_an_allocation_can_be_saved_again(client, bucket):
    tensors = {"a": torch.rand(64), "empty": torch.ones(0), "b": torch.rand(128).half()}
    save_file(client, bucket, "m", tensors)
    loaded = load_file(client, bucket, "m")
    assert loaded["b"].data_ptr() == loaded["a"].data_ptr() + 256
    assert_same(library.load(library.save(loaded)), tensors)
    torch.save(loaded, file := io.BytesIO())
    assert_same(torch.load(io.BytesIO(file.getvalue())), tensors)


def test_a_small_tensor_does_not_keep_large_ones_alive(client, bucket, monkeypatch):
    sizes = [1 << 18, 1 << 18, 64, 64, 1 << 18, 1 << 13]
    tensors, read = {str(i): torch.rand(size) for i, size in enumerate(sizes)}, []
    save_file(client, bucket, "m", tensors)

    def get_ranges(bucket, key, ranges, **options):
        read.extend(block.nbytes // 4 for _, block in ranges)
        type(client).get_ranges(client, bucket, key, ranges, **options)

    monkeypatch.setattr(client, "get_ranges", get_ranges)
    assert_same(load_file(client, bucket, "m"), tensors)
    assert read == [sum(sizes[at : at + 2]) for at in (0, 2, 4)]


def test_each_cuda_tensor_is_an_allocation(client, bucket, monkeypatch):
    monkeypatch.setattr("objstore_rdma._torch.tensors.RelaxedCapture", nullcontext)
    allocated = []

    class HostAsCuda(torch.overrides.TorchFunctionMode):
        def __torch_function__(self, function, types, args=(), kwargs=None):
            if function is torch.empty and kwargs["device"] == torch.device("cuda"):
                allocated.append(function(*args, **kwargs | {"device": "cpu"}))
                return allocated[-1]
            return args[0] if function is torch.Tensor.to else function(*args, **kwargs or {})

    tensors = {"a": torch.rand(64), "empty": torch.ones(0), "b": torch.rand(128).half()}
    save_file(client, bucket, "m", tensors)
    with HostAsCuda():
        loaded = load_file(client, bucket, "m", device="cuda")
    assert_same(loaded, tensors)
    assert list(map(id, loaded.values())) == list(map(id, allocated))


def test_a_missing_name_is_accepted_only_if_others_fill_its_memory(client, bucket):
    a, b, fused = torch.rand(2, 4), torch.rand(2, 4), torch.zeros(5, 4)
    save_file(client, bucket, "m", {"a": a, "b": b})
    stored = {"a": fused[:2], "b": fused[2:4]}
    load_into(
        client, bucket, "m", {"same": fused[:2], "T": fused[:2].T, "both": fused[:4]} | stored
    )
    assert_same(fused[:4], torch.cat([a, b]))
    wide = torch.zeros(2, 8)
    load_into(client, bucket, "m", {"a": wide[:, :4], "same": wide[:, :4]})
    assert_same(wide[:, :4], a)
    for targets in [
        stored | {"x": fused},
        stored | {"x": fused[4]},
        stored | {"x": fused[:2].clone()},
        {"x": fused, "y": fused},
        {"a": wide[:, :4], "x": wide[0, 4:]},
    ]:
        with pytest.raises(KeyError, match="no tensor 'x'"):
            load_into(client, bucket, "m", targets)


def test_loading_into_a_model(client, bucket):
    model = torch.nn.Linear(4, 3)
    tensors = {"weight": torch.rand(3, 4), "bias": torch.rand(3).half()}
    save_file(client, bucket, "m", tensors | {"tied": tensors["weight"]})
    stale = model.weight.square().sum()
    load_into(client, bucket, "m", dict(model.named_parameters(), tied=model.weight))
    assert_same(model.state_dict(), {name: tensor.float() for name, tensor in tensors.items()})
    with pytest.raises(RuntimeError, match="modified by an inplace operation"):
        stale.backward()

    with torch.inference_mode():
        targets = blank(tensors)
        load_into(client, bucket, "m", targets)
    assert_same(targets, tensors)
    with pytest.raises(ValueError, match=r"\(3, 4\).*\(4, 3\)"):
        load_into(client, bucket, "m", {"weight": torch.empty(4, 3)})


@pytest.mark.parametrize("load", [load_file, load_into])
def test_a_file_replaced_after_its_header_was_read_is_refused(client, bucket, monkeypatch, load):
    save_file(client, bucket, "m", {"a": torch.zeros(9)})
    parse = safetensors_header.parse

    def replace_first(*args):
        save_file(client, bucket, "m", {"b": torch.ones(9)})
        return parse(*args)

    monkeypatch.setattr(safetensors_header, "parse", replace_first)
    with pytest.raises(PreconditionError):
        load(client, bucket, "m", {"a": torch.empty(9)})


def test_bad_input_is_explained(client, bucket):
    for tensors, metadata, message in [
        (torch.nn.Linear(1, 1), None, "state_dict"),
        ({"a": 1}, None, "as_tensor"),
        ({1: torch.ones(1)}, None, "must be a string"),
        ({"__metadata__": torch.ones(1)}, None, "rename"),
        ({"a": torch.ones(1).to_sparse()}, None, "to_dense"),
        ({"a": torch.ones(1, device="meta")}, None, "to_empty"),
        ({"a": torch.ones(1, dtype=torch.complex128)}, None, "complex128"),
        ({}, {"step": 1}, r"str\(\)"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            save_file(client, bucket, "m", tensors, metadata)
    for data in [b"", bytes(8), b"version of a pointer", library.save({"a": torch.ones(2)})[:-1]]:
        client.put_bytes(bucket, "m", data)
        with pytest.raises(ValueError, match="/m is not a valid safetensors file"):
            load_file(client, bucket, "m")
