"""Derives the package's version from git, and adds the .pth file. pyproject.toml has the rest."""

import os
import re
import subprocess
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

# Python runs these lines at every start. Unless a variable is set, they must import nothing new.
STARTUP_LINES = """\
import os; os.environ.get("OBJSTORE_RDMA") and __import__("_objstore_hooks")
import os; os.environ.get("OBJSTORE_STATS") and __import__("_objstore_stats")
"""


class BuildWithStartupLines(build_py):
    """pyproject.toml cannot put a data file at the top of site-packages."""

    def run(self) -> None:
        super().run()
        self.mkpath(self.build_lib)
        Path(self.build_lib, "objstore_rdma.pth").write_text(STARTUP_LINES)


def server_version() -> str:
    """Return the version of the deb and rpm packages, such as 1.2.0~rc1+5.g3cc98b8."""
    if version := os.environ.get("OBJSTORE_VERSION"):
        return version
    try:
        return subprocess.check_output(["../scripts/package-version"], text=True).strip()
    except (OSError, subprocess.CalledProcessError):  # a copy without the git history
        return "0.0.0+unknown"


def to_pep440(version: str) -> str:
    """Convert a version. A prerelease label that PEP 440 lacks becomes a development release."""
    public, _, local = version.partition("+")
    release, _, label = public.partition("~")
    if label and not re.fullmatch(r"(a|alpha|b|beta|rc|dev)\.?\d*", label, re.IGNORECASE):
        label, local = ".dev0", f"{label}.{local}"
    local = ".".join(filter(None, local.split(".")))
    return release + label + (f"+{local}" if local else "")


# pyproject.toml has no syntax for the licence that suits setuptools both before and after 77.
setup(
    version=to_pep440(server_version()),
    license="Apache-2.0",
    cmdclass={"build_py": BuildWithStartupLines},
)
