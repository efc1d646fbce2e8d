"""Runs the tests with imitated CUDA tensors, which need the emulated driver from the start."""

from emulated_gpu import FOLDER, preload_driver, run_cases


def test_tensors_on_an_emulated_gpu(tmp_path):
    run_cases(
        "gpu_tensor_cases.py",
        FOLDER.parents[1] / "gpu",
        E2E_ADAPTER="emulated",
        LD_PRELOAD=preload_driver(tmp_path),
        SYSFS_PATH=tmp_path / "sys",
    )
