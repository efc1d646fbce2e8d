"""Starts processes with other emulated hardware, such as the driver in preloaded/libcuda.c."""

import os
import subprocess
import sys
from pathlib import Path

from toolchain import compile_c

FOLDER = Path(__file__).parent / "cluster/preloaded"


def run_cases(*names, **environment):
    command = [sys.executable, "-m", "pytest", *(FOLDER / name for name in names)]
    assert subprocess.run(command, env=os.environ | environment, check=False).returncode == 0


def preload_driver(folder, include=FOLDER / "include", source=None):
    """Compiles the driver, and returns the value of LD_PRELOAD."""
    library = folder / "libcuda.so.1"
    flags = ["-shared", "-fPIC", f"-Wl,-soname,{library.name}", "-I", include]
    compile_c(source or (FOLDER / "libcuda.c").read_text(), *flags, "-o", library, "-ldl")
    return f"{library} {os.environ['LD_PRELOAD']}"


def run_with_gpu(name, folder, include=FOLDER / "include"):
    """The cases may change the emulated sysfs."""
    run_cases(name, LD_PRELOAD=preload_driver(folder, include), SYSFS_PATH=folder / "sys")
