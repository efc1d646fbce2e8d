"""The versions of other libraries whose private parts the extensions know."""

from __future__ import annotations

import re
from types import ModuleType

# The oldest and the newest minor version. Run python/tests/boto before you widen a range.
_KNOWN = {
    "boto3": ((1, 26), (1, 43)),
    "botocore": ((1, 29), (1, 43)),
    "s3transfer": ((0, 6), (0, 19)),
    "s3fs": ((2024, 12), (2026, 9)),
}


def describe_unknown(*libraries: ModuleType) -> str | None:
    """Return a message about the first library with an unknown version, if there is one."""
    for library in libraries:
        oldest, newest = _KNOWN[library.__name__]
        version = str(getattr(library, "__version__", "without a version"))
        match = re.match(r"([0-9]+)\.([0-9]+)", version)
        if match is None or not oldest <= (int(match[1]), int(match[2])) <= newest:
            known = "{}.{} to {}.{}".format(*oldest, *newest)
            return f"objstore-rdma knows {library.__name__} {known}, and this is {version}"
    return None
