"""Derives the package's version from git. pyproject.toml has the other metadata."""

import os
import re
import subprocess

from setuptools import setup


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
setup(version=to_pep440(server_version()), license="Apache-2.0")
