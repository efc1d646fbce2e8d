"""An exit that discards an upload stream does not report success."""

import signal
import sys
import threading
from unittest.mock import Mock

import pytest

from harness import PATIENCE_SECONDS
from objstore_rdma import UploadStream
from objstore_rdma._threads.job import Job


@pytest.mark.parametrize("code", [None, 0, 3, "stopped"])
@pytest.mark.parametrize("before", ["nothing", "commit", "abort"])
def test_only_a_clean_exit_that_discards_is_changed(before, code):
    def write():
        with UploadStream(sink, "key") as stream:
            stream.write(b"data")
            getattr(stream, before, bool)()
            sys.exit(code)

    sink = Mock()
    with pytest.raises(SystemExit) as raised:
        write()
    assert sink.commit.called == (before == "commit")
    if before == "nothing" and not code:
        assert "discards what was written to 'key'" in raised.value.code
    else:
        assert raised.value.code == code


def test_a_handler_that_exits_during_the_commit_does_not_report_success(no_collections):
    def commit(_):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        Job().pause(PATIENCE_SECONDS)

    previous = signal.signal(signal.SIGUSR1, lambda *_: sys.exit(0))
    try:
        with pytest.raises(SystemExit) as raised, UploadStream(Mock(commit=commit), "key"):
            pass
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert "discards" in raised.value.code
