"""The passive side of S3 over RDMA: open ports, register memory and name it in tokens.

This package knows nothing of HTTP. Rails and regions are thread-safe; a connection has one user
at a time. A forked child opens its own rails, and closing an inherited object does nothing.

    discovery   which ports to open, and in which order
    rail        an open port and its DC target
    region      memory registration and revocation
    pages       huge pages for new destinations
    connection  RC connections
    loopback    READs and WRITEs within one port, for self-tests
    port        a port's addresses, and queue pair transitions
    rate        a port's rate, also if it is a bond
    marking     a traffic class and service level, and who decides them
    lossless    the host's lossless class, for nodes that state none
    device      the lifetime of a device context
    fork        what makes os.fork safe
    library     calls and their errors; abi has the C declarations
"""

from .connection import Connection
from .discovery import open_rails
from .loopback import AccessError, Loopback
from .marking import Marking
from .rail import Rail
from .region import BarFullError, Region

__all__ = [
    "AccessError",
    "BarFullError",
    "Connection",
    "Loopback",
    "Marking",
    "Rail",
    "Region",
    "open_rails",
]
