"""Every wait ends at the deadline or at Ctrl-C. Otherwise each would outlast its test."""

import math
import os
import signal
import socket
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from datetime import timedelta
from unittest.mock import Mock

import pytest

from objstore_rdma import Client, DeadlineError, TemporaryCredentials, deadline
from objstore_rdma._config import parse_endpoints
from objstore_rdma._deadline import Deadline, current
from objstore_rdma._net import pool as _pool
from objstore_rdma._net import routes
from objstore_rdma._net.http import ConnectError
from objstore_rdma._net.lateness import Lateness
from objstore_rdma._net.timed_socket import TimedSocket

DAY = 86400
EMPTY = b'HTTP/1.1 200 OK\r\nETag: "e"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n'
SHORT = 0.05


@pytest.fixture
def serve(monkeypatch):
    """Returns a client of a server that answers with `start`, and then repeats `drip` for ever."""
    monkeypatch.setattr(_pool, "_CONNECT_SECONDS", DAY)
    ended = threading.Event()

    def answer(listener, start, drip):
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection, suppress(OSError):
                    connection.recv(1 << 16)
                    connection.sendall(start)
                    while drip is not None and not ended.wait(0.002):
                        connection.sendall(drip)

    def start_server(start, drip=None, scheme="http", credentials=("a", "b")):
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
        stack.callback(listener.shutdown, socket.SHUT_RDWR)
        if start is None:  # the kernel drops the SYNs that follow
            stack.enter_context(socket.create_connection(listener.getsockname()))
        else:
            threading.Thread(target=answer, args=(listener, start, drip), daemon=True).start()
        url = f"{scheme}://127.0.0.1:{listener.getsockname()[1]}"
        return stack.enter_context(
            Client(url, transport="http", timeout=DAY, credentials=credentials)
        )

    with ExitStack() as stack:
        yield start_server
        ended.set()


each_server = pytest.mark.parametrize(
    "server",
    [
        pytest.param((None,), id="connect"),
        pytest.param((b"", b"", "https"), id="handshake"),
        pytest.param((b"", b""), id="silence"),
        pytest.param((b"",), id="retries"),
        pytest.param((b"", b"HTTP/1.1 100 Continue\r\n\r\n"), id="endless headers"),
        pytest.param((EMPTY.replace(b": 0", b": 9999999"), b"x"), id="trickle"),
        pytest.param((b"HTTP/1.1 503 X\r\nRetry-After: 9999\r\n\r\n",), id="pause"),
    ],
)


@each_server
def test_a_server_cannot_hold_a_call(serve, server):
    client = serve(*server)
    with client._open(), pytest.raises(DeadlineError, match=r"GET.*0\.05 s"), deadline(SHORT):
        client.get_bytes("bucket", "key")


def test_a_socket_that_makes_progress_still_stops_at_the_deadline():
    near, far = socket.socketpair()
    timed = TimedSocket(near)
    timed.settimeout(DAY)
    timed.deadline = Deadline(time.monotonic(), 0)
    with near, far, timed.makefile("rb") as reader:
        far.sendall(b"x")
        with pytest.raises(TimeoutError):
            reader.read(1)
        with pytest.raises(TimeoutError):
            timed.sendall(b"x")


def test_calls_give_up_on_one_slow_fetch_of_credentials_which_goes_on(serve):
    release, fetches = threading.Event(), []

    def fetch():
        fetches.append(release.wait())
        return TemporaryCredentials("a", "b")

    client, threads = serve(EMPTY, credentials=fetch), set(threading.enumerate())
    for _ in range(3):
        with client._open(), pytest.raises(DeadlineError), deadline(SHORT):
            client.head("bucket", "key")
    assert len(set(threading.enumerate()) - threads) <= 1
    release.set()
    with deadline(DAY):
        assert client.head("bucket", "key").etag == "e"
    assert len(fetches) == 1


@pytest.fixture
def ctrl_c_soon(no_collections):
    """Returns a context that must end by a KeyboardInterrupt, which it sends."""

    @contextmanager
    def expect():
        signal.setitimer(signal.ITIMER_REAL, SHORT)
        with pytest.raises(KeyboardInterrupt):
            yield

    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    yield expect
    signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, previous)


@each_server
def test_a_server_cannot_hold_ctrl_c(serve, server, ctrl_c_soon):
    client = serve(*server)
    with client._open(), ctrl_c_soon():
        client.get_bytes("bucket", "key")


def test_neither_dns_nor_credentials_can_hold_ctrl_c(serve, monkeypatch, ctrl_c_soon):
    release = threading.Event()
    client = serve(EMPTY, credentials=release.wait)
    with client._open(), ctrl_c_soon():
        client.head("bucket", "key")
    client = serve(EMPTY)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: release.wait() and [])
    with ctrl_c_soon(), client:
        client.head("bucket", "key")
    release.set()


def test_dns_cannot_hold_a_call(serve, monkeypatch):
    client, release, real = serve(EMPTY), threading.Event(), socket.getaddrinfo

    def look_up(*arguments, **options):
        if options.get("type") == socket.SOCK_DGRAM:
            release.wait()
        return real(*arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    with pytest.raises(DeadlineError), deadline(SHORT):
        client.head("bucket", "key")
    release.set()
    client.head("bucket", "key")
    release.clear()
    monkeypatch.setattr(routes, "_RESOLVE_SECONDS", 0)
    with deadline(DAY):
        assert client.head("bucket", "key").etag == "e"
    release.set()


def test_a_silent_source_address_leaves_time_for_the_default_one(monkeypatch):
    monkeypatch.setattr(_pool, "dial", connect := Mock(side_effect=[ConnectError, Mock()]))
    monkeypatch.setattr(_pool, "_FIRST_BOUND_CONNECT_SECONDS", DAY)
    (node,) = routes.resolve(parse_endpoints("http://127.0.0.1:1"))
    with deadline(1000):
        _pool.ChannelPool(None, DAY)._dial(node.route(Mock(address="127.0.0.2")), current.get())
    bound, default = connect.call_args_list
    assert bound.args[3] <= 500
    assert default.args[2] is None


def test_a_silent_source_address_gets_more_time_only_after_a_node_asks_for_it(monkeypatch):
    monkeypatch.setattr(_pool, "dial", connect := Mock(side_effect=[ConnectError, Mock(), Mock()]))
    (node,) = routes.resolve(parse_endpoints("http://127.0.0.1:1"))
    pool, route = _pool.ChannelPool(None, DAY), node.route(Mock(address="127.0.0.2"))
    pool._dial(route, current.get())
    pool.bind_again(route)
    pool._dial(route, current.get())
    first, _, again = connect.call_args_list
    assert first.args[3] < 1 < again.args[3]  # TCP repeats a SYN after a second
    assert again.args[2] == first.args[2]


def test_an_inner_block_only_shortens_and_a_forked_child_has_no_deadline(serve):
    client = serve(EMPTY)
    with deadline(timedelta(days=1)):
        with deadline(-1), deadline(None):
            with pytest.raises(DeadlineError):
                client.head("bucket", "key")
            if (pid := os.fork()) == 0:
                os._exit(current.get().is_set)
        assert os.waitpid(pid, 0)[1] == 0
        assert client.head("bucket", "key").etag == "e"


def test_a_bad_deadline_names_the_fix():
    for seconds in ("2s", math.nan, time.time()):
        with pytest.raises((TypeError, ValueError), match="seconds from now"), deadline(seconds):
            pass


def test_a_miss_steers_only_similar_deadlines_and_only_for_a_pause():
    lateness = Lateness()
    lateness.missed("n1", None, waited=1, now=0)
    assert [lateness.cost("n1", None, left, now=1) for left in (1, 3, math.inf)] == [1, 0, 0]
    assert not lateness.cost("n1", None, 1, now=5)
    lateness.take_turn("n1", None, 1, now=5)
    assert [lateness.cost("n1", None, 1, now) for now in (14, 15)] == [1, 0]
    lateness.answered("n1", None)
    assert not lateness.cost("n1", None, 1, now=6)


def test_a_rail_is_avoided_once_it_is_late_at_two_nodes():
    lateness, rail = Lateness(), object()
    for node, cost in ("n1", 0), ("n1", 0), ("n2", 1):
        lateness.missed(node, rail, waited=1, now=0)
        assert lateness.cost("n3", rail, 1, now=1) == cost
    lateness.answered("n3", rail)
    assert not lateness.cost("n3", rail, 1, now=1)
