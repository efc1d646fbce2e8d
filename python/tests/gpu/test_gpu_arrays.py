"""CuPy and JAX. cluster/preloaded/gpu_cases.py has imitations of their arrays."""

import zlib

import numpy as np
import pytest
import torch
from gpus import note

pytestmark = [
    pytest.mark.real_gpu("cannot run CuPy or JAX"),
    pytest.mark.parametrize("name", ["float32", "bfloat16"]),
]
SHAPE = (2049, 1537)


def random_values(name):
    """Returns a NumPy array of this type."""
    dtype = np.float32 if name == "float32" else pytest.importorskip("ml_dtypes").bfloat16
    return np.random.default_rng().random(SHAPE, np.float32).astype(dtype)


@pytest.mark.parametrize("stream_name", ["default", "side"])
def test_a_cupy_array_round_trips_behind_queued_work(gpu, bucket, new_client, name, stream_name):
    cupy = pytest.importorskip("cupy")
    if name == "bfloat16" and int(cupy.__version__.split(".")[0]) < 14:
        pytest.skip("CuPy has bfloat16 only from version 14")
    client, values = new_client(checksum=False), random_values(name)
    expected = zlib.crc32(values.tobytes())
    on_side = stream_name == "side"
    stream = cupy.cuda.Stream(non_blocking=True) if on_side else cupy.cuda.Stream.null
    same = torch.cuda.ExternalStream(stream.ptr) if on_side else torch.cuda.default_stream()

    def delay():
        with torch.cuda.stream(same):  # the client must find the stream through CuPy alone
            gpu.delay()

    with stream:
        source, array = cupy.asarray(values), cupy.empty(SHAPE, values.dtype)
        client.put_from(bucket, "key", array)
        delay()
        array.data.copy_from_device_async(source.data, array.nbytes, stream)
        client.put_from(bucket, "key", array)
        assert zlib.crc32(client.get_bytes(bucket, "key")) == expected
        delay()
        array.data.memset_async(0, array.nbytes, stream)
        client.get_into(bucket, "key", array)
        stream.synchronize()
        assert zlib.crc32(array.get().tobytes()) == expected


def test_a_jax_array_is_uploaded_once_it_is_computed(bucket, new_client, monkeypatch, name):
    monkeypatch.setenv("XLA_PYTHON_CLIENT_PREALLOCATE", "false")
    jax = pytest.importorskip("jax")
    if jax.default_backend() != "gpu":
        pytest.skip("JAX has no CUDA plug-in")
    client, start = new_client(checksum=False), jax.device_put(random_values(name))

    @jax.jit
    def slow(x):
        return jax.lax.fori_loop(0, 5001, lambda _, y: 1 - y, x)

    def upload(array):
        if hasattr(array, "__cuda_array_interface__"):
            return client.put_from(bucket, "key", array)
        note(f"JAX {jax.__version__} does not lend {name}, so it is uploaded as array.view()")
        with pytest.raises(TypeError, match=r'array\.view\("uint16"\)'):
            client.put_from(bucket, "key", array)
        return client.put_from(bucket, "key", array.view("uint16"))

    upload(slow(start))  # this compiles it
    array = slow(start / 2)
    upload(array)
    assert zlib.crc32(client.get_bytes(bucket, "key")) == zlib.crc32(np.asarray(array).tobytes())
    assert client.stats().gpu_direct_bytes + client.stats().gpu_staged_bytes == 2 * array.nbytes
