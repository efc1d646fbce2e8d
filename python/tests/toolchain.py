"""The C compiler and the genuine headers, for tests of the ctypes declarations."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest


def cuda_include():
    """The folder of NVIDIA's cuda.h. Only tests with the marker `nvidia` may call this."""
    if os.environ.get("ACCEPT_NVIDIA_LICENSE") != "yes":
        pytest.fail("NVIDIA's licence has not been accepted; see make test-nvidia")
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    headers = list(cache.glob("objstore-e2e/apps/cuobject/targets/*/include/cuda.h"))
    if not headers:
        pytest.fail("NVIDIA's cuda.h is not installed; see make test-nvidia")
    return headers[0].parent


def compile_c(source, *flags, compiler="cc"):
    if not shutil.which(compiler) or not Path("/usr/include/infiniband/mlx5dv.h").exists():
        pytest.skip(f"no {compiler} or no libibverbs-dev; run scripts/test-tools")
    command = [compiler, "-Wall", "-Werror", "-x", "c", "-", *flags]
    result = subprocess.run(command, input=source, text=True, capture_output=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout
