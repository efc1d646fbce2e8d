"""Runs the tests with imitated CUDA tensors, which need the emulated driver from the start."""

from emulated_gpu import run_with_gpu


def test_tensors_on_an_emulated_gpu(tmp_path):
    run_with_gpu("gpu_tensor_cases.py", tmp_path)
