"""The traffic class and service level of a port's packets.

A PUT's body leaves the client as READ responses, so the client's marking decides whether switches
may drop it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple


def path_header(headers: Mapping[str, str], name: str, highest: int) -> int | None:
    """Read a header that describes the node's path, unless it is absent or invalid."""
    text = headers.get(f"x-amz-rdma-{name}", "")
    return int(text) if re.fullmatch("[0-9]{1,4}", text) and int(text) <= highest else None


class Marking(NamedTuple):
    """The class of outgoing packets. None is unknown, and is sent as 0."""

    traffic_class: int | None = None
    service_level: int | None = None

    @classmethod
    def from_headers(cls, headers: Mapping[str, str]) -> Marking:
        return cls(
            path_header(headers, "traffic-class", 255), path_header(headers, "service-level", 15)
        )

    def otherwise(self, other: Marking) -> Marking:
        """Fill the unknown values from `other`."""
        return Marking(*(b if a is None else a for a, b in zip(self, other, strict=True)))


class Markings(NamedTuple):
    """The sources of a marking, in order of precedence."""

    setting: Marking
    node: Marking
    host: Marking

    @property
    def chosen(self) -> Marking:
        if self.setting.traffic_class not in (None, self.node.traffic_class):
            # For another class than the node's, the host knows the priority better.
            return self.setting.otherwise(self.host).otherwise(self.node)
        return self.setting.otherwise(self.node).otherwise(self.host)
