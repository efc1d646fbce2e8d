"""How a loopback transfer waits for its adapter."""

from contextlib import nullcontext
from ctypes import addressof, c_void_p, cast
from unittest.mock import Mock

import pytest

from objstore_rdma import DeadlineError
from objstore_rdma._verbs import abi, loopback


@pytest.mark.parametrize(("seconds", "completes"), [(0.001, True), (1, False)])
def test_a_deadline_ends_only_a_transfer_that_hangs(monkeypatch, seconds, completes):
    slept = []
    monkeypatch.setattr(loopback, "time", Mock(monotonic=lambda: sum(slept), sleep=slept.append))
    post_send, poll_cq = abi.PostSend(lambda *_: 0), abi.PollCQ(lambda *_: sum(slept) >= seconds)
    context = abi.Context()
    context.ops.post_send, context.ops.poll_cq = cast(post_send, c_void_p), cast(poll_cq, c_void_p)
    connection = object.__new__(loopback.Loopback)
    vars(connection).update(_device=Mock(context=addressof(context)), _qp=0, _cq=0)
    region = Mock(as_local=abi.SGE, as_remote=lambda: (0, 0))

    with nullcontext() if completes else pytest.raises(DeadlineError):
        connection.read(region, region, Mock(side_effect=DeadlineError("it has passed")))
    assert (sum(slept) >= seconds) == completes
