"""Which store a call reaches, as whom, and what happens if that fails."""

import os
import socket
import subprocess
import sys
import threading
from dataclasses import replace
from datetime import datetime, timedelta, timezone

import pytest
from aiobotocore.credentials import AioRefreshableCredentials
from botocore.exceptions import EndpointConnectionError
from fsspec.asyn import sync

from harness import PATIENCE_SECONDS
from objstore_rdma import Client, ClusterMismatchError, FallbackWarning, RDMAUnavailableError
from objstore_rdma._fsspec.nodes import Nodes
from objstore_rdma._net import clusters
from proxy import Answer, Call, Site, as_other_store, proxy

ONCE = {"retries": {"total_max_attempts": 1}}
UNAVAILABLE = Answer(503, {}, b"")


@pytest.fixture
def dead():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def other_store(cluster):
    """The URL of a node that does not identify itself, and the calls that it got."""
    calls = []

    def disguise(call):
        calls.append(call)
        return as_other_store(replace(call))

    with proxy(cluster.endpoints[0], disguise, probe=as_other_store) as url:
        yield url, calls


def test_the_entry_point_changes_nothing_until_the_variable_is_set():
    script = """if True:
        import os, sys, fsspec, _objstore_fsspec as entry
        fsspec.register_implementation("s3", "_objstore_fsspec.S3FileSystem", clobber=True)
        sys.modules["s3fs"] = None
        try:
            fsspec.get_filesystem_class("s3")
        except ImportError as error:
            print(error)
        del sys.modules["s3fs"]
        for os.environ["OBJSTORE_RDMA"] in ("", "off", "auto"):
            print(entry.S3FileSystem.__module__, "objstore_rdma" in sys.modules)
    """
    assert subprocess.check_output([sys.executable, "-c", script], text=True).splitlines() == [
        "Install s3fs to access S3",
        "s3fs.core False",
        "s3fs.core False",
        "objstore_rdma._fsspec.filesystem True",
    ]


def test_aws_is_known_without_a_request(monkeypatch, dead):
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", dead)
    with pytest.warns(FallbackWarning, match="set AWS_ENDPOINT_URL"):
        nodes = Nodes("https://s3.eu-west-1.amazonaws.com", explicit=False, virtual=False)
    assert (nodes.is_objstore, nodes.is_listed) == (False, False)


@pytest.mark.parametrize("explicit", [True, False])
def test_another_store_gets_all_its_calls_and_no_token(
    connect, cluster, other_store, path, monkeypatch, explicit
):
    (url, calls), data = other_store, os.urandom(20_000)
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(cluster.endpoints))
    monkeypatch.setenv("AWS_ENDPOINT_URL", url)
    fs = connect(endpoint_url=url if explicit else None)
    with pytest.warns(FallbackWarning, match="not objstore"):
        fs.pipe(path, data)
    assert (fs.open(path).read(), fs.ls(fs._parent(path))) == (data, [path])
    assert [call.method for call in calls if call.method != "HEAD"] == ["PUT", "GET", "GET"]
    assert not any(call.has_token for call in calls)


def test_another_store_in_the_list_is_refused(connect, other_store, dead, path, monkeypatch):
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{dead},{other_store[0]}")
    with pytest.raises(ValueError, match="remove it from OBJSTORE_ENDPOINTS"):
        connect().exists(path)


@pytest.mark.parametrize("own", ["HEAD", "OPTIONS"])
def test_a_proxy_that_answers_one_probe_itself_leads_to_objstore(
    connect, cluster, path, monkeypatch, own
):
    def probe(call):
        return Answer(501, {}, b"") if call.method == own else call.forward()

    with proxy(cluster.endpoints[0], Call.forward, probe=probe) as url:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", url)
        assert not connect().exists(path)


def test_only_the_default_endpoint_is_replaced(connect, cluster, dead, path, monkeypatch):
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(cluster.endpoints))
    monkeypatch.setenv("AWS_ENDPOINT_URL", dead)
    with pytest.raises(EndpointConnectionError):
        connect(endpoint_url=dead, config_kwargs=ONCE).pipe(path, b"data")
    with pytest.warns(FallbackWarning, match="does not answer"):
        assert not connect().exists(path)


@pytest.mark.parametrize("late", [False, True])
def test_a_url_of_another_cluster_stops_all_calls_until_it_is_corrected(
    connect, cluster, plain, path, monkeypatch, late
):
    monkeypatch.setattr(clusters, "SURVEY_SECONDS", PATIENCE_SECONDS)
    monkeypatch.setattr(clusters, "URL_INTERVAL_SECONDS", 0)
    plain.pipe(path, b"old")
    with Site(None if late else "dr") as site:
        monkeypatch.setenv("AWS_ENDPOINT_URL", site.url)
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(cluster.endpoints))
        fs = connect()
        if late:
            with pytest.warns(FallbackWarning, match="does not answer"):
                assert fs.cat(path) == b"old"
            site.cluster = "dr"
        for call in fs.rm, fs.cat, fs.exists, fs.isdir, fs.ls, fs.touch, lambda p: fs.pipe(p, b""):
            with pytest.raises(ClusterMismatchError, match=f"{site.url} is in 'dr'"):
                call(path)
        with pytest.raises(ClusterMismatchError), Client() as client:
            client.put_bytes(*path.split("/", 1), b"new")
        live = Call(cluster.endpoints[0], "HEAD", "/-/live", {}, b"").forward()
        for site.cluster in live.headers["x-objstore-cluster"], "":  # A load balancer, and 0.6.
            assert fs.cat(path) == b"old"
        assert site.requests == 0


def test_a_listed_node_that_answers_late_is_compared_then(connect, cluster, path, monkeypatch):
    with Site(None) as site:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{site.url},{cluster.endpoints[0]}")
        fs = connect()
        sync(fs.loop, fs._find_nodes)._current = 0
        assert not fs.exists(path)
        site.cluster, fs._nodes._current = "dr", 0
        with pytest.raises(ClusterMismatchError, match=site.url):
            fs.rm_file(path)
        assert site.requests == 0


def test_unknown_is_neither_absent_nor_another_store(connect, cluster, plain, path):
    plain.pipe(path, b"data")
    bucket, folder, _ = path.split("/")
    failing = "/"

    def handle(call):
        return UNAVAILABLE if failing and failing in call.path else call.forward()

    with proxy(cluster.endpoints[0], handle) as url:
        fs = connect(endpoint_url=url, config_kwargs=ONCE, use_listings_cache=False)
        with pytest.raises(OSError, match="unavailable"):
            fs.cat_file(path)
        failing = None
        assert fs.isfile(path)
        assert fs._nodes.is_objstore
        for pattern, call in [
            ("/", lambda: fs.exists(bucket)),
            ("/", lambda: fs.exists(path)),
            ("/", lambda: fs.isfile(path)),
            ("/", lambda: fs.isdir(path)),
            ("object&", lambda: fs.ls(path)),
            (f"{folder}%2F&", lambda: list(fs.walk(f"{bucket}/{folder}"))),
            (f"{folder}%2F&", lambda: fs.find(f"{bucket}/{folder}", maxdepth=1)),
            (f"{folder}%2F&", lambda: fs.glob(f"{bucket}/{folder}/*")),
        ]:
            failing = pattern
            with pytest.raises(OSError, match="Unavailable"):
                call()
        failing = None
        assert not any([fs.exists("absent"), fs.isfile(path + "x"), fs.glob(path + "x/*")])


def test_an_invalid_bucket_name_is_absent_and_mkdir_explains_it(fs, plain):
    messages = []
    for system in (plain, fs):
        assert (system.exists("my_bucket"), system.isfile("my_bucket/key")) == (False, False)
        with pytest.raises(OSError, match=r"(?i)bucket") as raised:
            system.mkdir("my_bucket")
        messages.append(str(raised.value))
    assert messages[0] == messages[1]


def test_another_bad_request_is_explained_and_not_absent(connect, cluster, path):
    expired = b"<Error><Code>ExpiredToken</Code><Message>It has expired.</Message></Error>"

    def refuse(call):
        return Answer(400, {"server": "objstore"}, b"" if call.method == "HEAD" else expired)

    with proxy(cluster.endpoints[0], refuse) as url:
        fs = connect(endpoint_url=url, config_kwargs=ONCE)
        for ask in (lambda: fs.exists(path.split("/")[0]), lambda: fs.isfile(path)):
            with pytest.raises(OSError, match="expired"):
                ask()


def test_a_delete_that_leaves_keys_raises(connect, cluster, path):
    left = b"<DeleteResult><Error><Key>k</Key><Code>InternalError</Code></Error></DeleteResult>"

    def handle(call):
        return Answer(200, {}, left) if call.method == "POST" else call.forward()

    with proxy(cluster.endpoints[0], handle) as url, pytest.raises(OSError, match="not deleted"):
        connect(endpoint_url=url).rm(path)


def use_everything(fs, path, before_each):
    data = os.urandom(20_000)
    for call in (
        lambda: fs.makedirs(fs._parent(path), exist_ok=True),
        lambda: fs.pipe(path, data),
        lambda: fs.copy(path, f"{path}.copy"),
        lambda: fs.rm_file(path),
    ):
        before_each()
        call()
    before_each()
    assert fs.ls(fs._parent(path)) == [f"{path}.copy"]
    assert fs.cat(f"{path}.copy") == data


@pytest.mark.parametrize("kill", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_all_calls_leave_a_dead_node(connect, cluster, dead, path, monkeypatch, kill):
    urls = cluster.endpoints if kill else [dead, *cluster.endpoints]
    monkeypatch.setenv("AWS_ENDPOINT_URL", urls[0])
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(urls))
    fs = connect()
    assert not fs.exists(path)
    if kill:
        cluster.kill(0)
    use_everything(fs, path, lambda: setattr(fs._nodes, "_current", 0))


@pytest.mark.parametrize("hangs", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_a_delete_that_timed_out_is_not_repeated(connect, cluster, path, monkeypatch, hangs):
    deletes, done = [], threading.Event()

    def stall(call):
        if call.method != "DELETE":
            return call.forward()
        deletes.append(call)
        done.wait(60 if hangs else 0)
        return Answer(504, {}, b"")

    with proxy(cluster.endpoints[0], stall) as first, proxy(cluster.endpoints[1], stall) as second:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{first},{second}")
        with pytest.raises(OSError, match="may still take effect"):
            connect(endpoint_url=first).rm_file(path)
        done.set()
    assert len(deletes) == 1


def test_a_delete_avoids_a_node_that_hung_while_idle(connect, cluster, plain, path, monkeypatch):
    plain.pipe(path, b"data")
    with proxy(cluster.endpoints[0], lambda _: Answer(504, {}, b"")) as hung:
        monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{hung},{cluster.endpoints[0]}")
        fs = connect()
        sync(fs.loop, fs._find_nodes)._current = 0
        fs.rm_file(path)
    assert not plain.exists(path)


def test_an_unknown_option_goes_to_s3fs_unless_rdma_is_required(connect, fs, path):
    with pytest.raises(RDMAUnavailableError, match="ContentMD5"):
        fs.pipe(path, b"data", ContentMD5="A" * 22 + "==")
    with pytest.warns(FallbackWarning, match="ContentMD5"), pytest.raises(OSError, match="MD5"):
        connect("auto", config_kwargs=ONCE).pipe(path, b"data", ContentMD5="A" * 22 + "==")


@pytest.mark.parametrize("options", [{"anon": True}, {"key": "nobody", "secret": "wrong"}])
def test_the_environments_credentials_do_not_replace_the_instances(connect, plain, path, options):
    plain.pipe(path, b"secret")
    fs = connect("auto", **options)
    with pytest.raises(PermissionError):
        fs.open(path)
    with pytest.raises(PermissionError):
        fs.pipe(path, b"data")


def test_renewed_credentials_reach_the_client(connect, boto_session, path, monkeypatch, caplog):
    secret = "wrong"

    async def renew():
        expiry = datetime.now(timezone.utc) + timedelta(minutes=1)  # so each use renews them
        keys = {"access_key": os.environ["AWS_ACCESS_KEY_ID"], "secret_key": secret, "token": None}
        return {**keys, "expiry_time": expiry.isoformat()}

    source = AioRefreshableCredentials("", "", None, datetime.now(timezone.utc), renew, "test")
    monkeypatch.setattr(boto_session, "_credentials", source)
    monkeypatch.setattr("objstore_rdma._net.credentials._PAUSE_SECONDS", 0)
    fs = connect()
    with pytest.raises(PermissionError):
        fs.pipe(path, b"data")
    assert "was not stored" in caplog.text
    secret = os.environ["AWS_SECRET_ACCESS_KEY"]
    fs.pipe(path, b"data")
    assert fs.cat(path) == b"data"
