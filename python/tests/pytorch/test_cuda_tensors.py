"""Runs the tests with imitated CUDA tensors, which need the emulated driver from the start."""

import pytest

from emulated_gpu import FOLDER, preload_driver, run_cases


@pytest.mark.parametrize(
    "cases",
    ["gpu_tensor_cases.py", pytest.param(FOLDER.parents[1] / "gpu", marks=pytest.mark.soak)],
)
def test_tensors_on_an_emulated_gpu(tmp_path, cases):
    run_cases(
        cases,
        E2E_ADAPTER="emulated",
        LD_PRELOAD=preload_driver(tmp_path),
        SYSFS_PATH=tmp_path / "sys",
    )
