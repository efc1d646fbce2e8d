"""Runs the tests that need other emulated hardware, which is fixed when a process starts."""

import pytest

from emulated_gpu import FOLDER, run_cases, run_with_gpu
from toolchain import cuda_include

DEVICES = (
    "dual@fd00::1+10.1.0.1+10.1.0.2/1024",
    "dual:2@10.2.0.1/rate=400",
    "plain@fd00::2/nodc",
    "unplugged@10.3.0.1/down",
    "bare@",
    "ib@/lid=5/pkeys=0x7fff+0x0012+0x8012",
    "virtual@/lid=6/grh",
)


def test_rails_on_every_kind_of_port(tmp_path):
    run_cases(
        "rail_cases.py",
        RDMA_DOUBLE_DEVICES=",".join(DEVICES),
        RDMA_DOUBLE_DIR=tmp_path,
        SYSFS_PATH=tmp_path / "sys",
    )


@pytest.mark.parametrize("header", ["own", pytest.param("genuine", marks=pytest.mark.nvidia)])
def test_gpu_memory_with_an_emulated_driver(tmp_path, header):
    include = cuda_include() if header == "genuine" else FOLDER / "include"
    run_with_gpu("gpu_cases.py", tmp_path, include)


def test_paths_between_adapters_and_gpus(tmp_path):
    run_with_gpu("gpu_path_cases.py", tmp_path)


def test_the_choice_between_direct_and_staged(tmp_path):
    run_with_gpu("gpu_choice_cases.py", tmp_path)
