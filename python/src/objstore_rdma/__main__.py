"""The command line: python -m objstore_rdma check."""

import signal
import sys

from ._check.command import main

if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):  # clean up as after Ctrl-C
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
