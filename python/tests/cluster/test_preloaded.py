"""Runs the tests that need other emulated hardware, which is fixed when a process starts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from toolchain import compile_c, cuda_include

FOLDER = Path(__file__).parent / "preloaded"
DEVICES = (
    "dual@fd00::1+10.1.0.1+10.1.0.2/1024",
    "dual:2@10.2.0.1/rate=400",
    "plain@fd00::2/nodc",
    "unplugged@10.3.0.1/down",
    "bare@",
    "ib@/lid=5/pkeys=0x7fff+0x0012+0x8012",
    "virtual@/lid=6/grh",
)


def run_cases(name, **environment):
    command = [sys.executable, "-m", "pytest", FOLDER / name]
    assert subprocess.run(command, env=os.environ | environment, check=False).returncode == 0


def run_with_gpu(name, tmp_path, include=FOLDER / "include"):
    library = tmp_path / "libcuda.so.1"
    flags = ["-shared", "-fPIC", f"-Wl,-soname,{library.name}", "-I", include]
    compile_c((FOLDER / "libcuda.c").read_text(), *flags, "-o", library, "-ldl")
    run_cases(name, LD_PRELOAD=f"{library} {os.environ['LD_PRELOAD']}")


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


def test_paths_between_adapters_and_gpus(tmp_path, monkeypatch):
    monkeypatch.setenv("SYSFS_PATH", str(tmp_path / "sys"))  # the cases change it
    run_with_gpu("gpu_path_cases.py", tmp_path)
