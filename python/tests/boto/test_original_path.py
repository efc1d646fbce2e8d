"""What we cannot send exactly, botocore sends. Most tests show both sides of one rule."""

import io
import os
import socket
from unittest import mock

import boto3
import botocore
import pytest
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import ClientError, SSLError
from botocore.handlers import disable_signing
from botocore.httpsession import URLLib3Session
from calls import MIB, get_range, round_trip

from harness import wait_for_probes
from objstore_rdma._boto3 import stores
from proxy import Call, as_other_store, proxy


@pytest.fixture
def https_node():
    """The URL of a node that refuses connections."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"https://127.0.0.1:{unused.getsockname()[1]}"


def test_only_large_requests_of_the_covered_calls_use_rdma(connect, bucket, data, moving, caplog):
    s3 = connect()
    with moving(small=2 * MIB - 2):
        round_trip(s3, bucket, data[: MIB - 1])
    assert not stores._clients.by_use
    with moving(rdma=2 * MIB):
        round_trip(s3, bucket, data[:MIB])
    with moving(rdma=2 * MIB, small=MIB - 1, call=2 * MIB):
        s3.put_object(Bucket=bucket, Key="key", Body=data[: MIB - 1])
        s3.put_object(Bucket=bucket, Key="key", Body=data[: 2 * MIB])
        s3.get_object(Bucket=bucket, Key="key", Range="bytes=0-")["Body"].read()
    with moving(rdma=MIB, small=MIB - 1):
        assert get_range(s3, bucket, MIB).read() == data[:MIB]
        assert get_range(s3, bucket, MIB - 1).read() == data[: MIB - 1]
    assert not caplog.records


@pytest.mark.parametrize(
    "event",
    [
        *("request-created.s3", "choose-signer.s3.GetObject", "before-sign.*.*"),
        *("before-send", "response-received.s3.*", "needs-retry.s3.GetObject"),
    ],
)
def test_a_handler_for_attempts_sees_every_attempt(connect, bucket, stored, moving, event):
    s3, seen = connect(), []

    def handler(**_):
        seen.append(event)

    s3.meta.events.register(event, handler)
    with moving(handler=len(stored)):
        assert get_range(s3, bucket).read() == stored
    s3.meta.events.unregister(event, handler)
    with moving(rdma=len(stored)):
        get_range(s3, bucket)
    assert len(seen) == 1


def test_handlers_for_calls_work_with_rdma(connect, bucket, data, moving):
    s3, seen = connect(), []
    s3.meta.events.register(
        "before-call.s3.PutObject",
        lambda params, **_: params["headers"].update({"x-amz-meta-a": "b"}),
    )
    s3.meta.events.register("after-call.s3.GetObject", lambda parsed, **_: seen.append(parsed))
    with moving(rdma=2 * MIB):
        round_trip(s3, bucket, data[:MIB])
    assert [(parsed["Metadata"], parsed["ContentLength"]) for parsed in seen] == [({"a": "b"}, MIB)]


@pytest.mark.parametrize("header", [{"x-note": "é"}, {"x-objstore-write-note": "mine"}])
def test_unusual_headers_stay_with_botocore(connect, bucket, stored, moving, header):
    s3 = connect()
    s3.meta.events.register("before-call.s3", lambda params, **_: params["headers"].update(header))
    with moving(option=len(stored)):
        assert get_range(s3, bucket).read() == stored


@pytest.mark.parametrize("way", ["config", "handler"])
def test_an_unsigned_client_never_signs(cluster, connect, bucket, stored, moving, way):
    s3 = connect(config=Config(signature_version=botocore.UNSIGNED) if way == "config" else None)
    if way == "handler":
        s3.meta.events.register("choose-signer.s3.*", disable_signing)
    with pytest.raises(ClientError, match="AccessDenied"):
        get_range(s3, bucket)


@pytest.mark.parametrize(
    "config",
    [Config(signature_version="s3"), Config(s3={"payload_signing_enabled": True})],
    ids=["version-2", "payload"],
)
def test_other_signatures_are_botocores(connect, bucket, stored, moving, config):
    with moving(option=len(stored)):
        assert get_range(connect(config=config), bucket).read() == stored


@pytest.mark.parametrize(("seconds", "carrier"), [(9.9, "option"), (10, "rdma")])
def test_a_short_timeout_is_botocores(connect, bucket, stored, moving, seconds, carrier):
    with moving(**{carrier: len(stored)}):
        get_range(connect(config=Config(read_timeout=seconds)), bucket)


def test_a_bandwidth_limit_is_botocores(connect, bucket, data, moving):
    with moving(option=2 * MIB):
        round_trip(connect(), bucket, data[:MIB], Config=TransferConfig(max_bandwidth=1 << 40))


def test_a_replaced_http_session_gets_the_requests(connect, bucket, stored, moving):
    s3 = connect()
    http = s3._endpoint.http_session
    with mock.patch.object(http, "send", wraps=http.send), moving(option=len(stored)):
        get_range(s3, bucket)
    http.__class__ = type("Subclass", (URLLib3Session,), {})
    with moving(option=len(stored)):
        get_range(s3, bucket)


@pytest.mark.parametrize("options", [{}, {"autospec": True}])
def test_a_mocked_send_keeps_an_upload_from_the_store(cluster, connect, bucket, data, options):
    s3 = connect()
    with mock.patch.object(URLLib3Session, "send", side_effect=KeyError, **options):  # noqa: SIM117
        with pytest.raises(KeyError):
            s3.upload_fileobj(io.BytesIO(data[: 2 * MIB]), bucket, "key")
    assert "Contents" not in cluster.s3.list_objects_v2(Bucket=bucket)


@pytest.mark.parametrize("addition", ["early_base", "late_base", "method"])
def test_a_client_with_its_own_class_keeps_its_way_to_send(
    cluster, connect, bucket, stored, addition
):
    answer = mock.Mock(status_code=200, headers={}), {"Body": "mine"}
    methods = {"_make_request": lambda *_: answer}

    def customize(class_attributes, base_classes, **_):
        if addition == "method":
            class_attributes.update(methods)
        else:
            base_classes.insert(0, type("Base", (), methods))

    session = boto3.Session()
    register = session.events.register if addition == "late_base" else session.events.register_first
    register("creating-client-class.s3", customize)
    s3 = session.client("s3", endpoint_url=cluster.endpoints[0])
    assert get_range(s3, bucket) == "mine"


def test_an_http_proxy_gets_the_requests(cluster, connect, bucket, stored, moving):
    def forward(call):
        call.path = call.path.removeprefix(call.node)
        return call.forward()

    with proxy(cluster.endpoints[0], forward) as url, moving(option=len(stored)):
        assert get_range(connect(config=Config(proxies={"http": url})), bucket).read() == stored


@pytest.mark.parametrize("option", ["verify", "client_cert", "proxies"])
def test_tls_options_matter_only_if_a_node_has_tls(
    cluster, connect, bucket, stored, moving, monkeypatch, https_node, option
):
    options = {
        "verify": {"verify": False},
        "client_cert": {"config": Config(client_cert=os.devnull)},
        "proxies": {"config": Config(proxies={"https": https_node})},
    }
    s3 = connect(**options[option])
    with moving(rdma=len(stored)):
        get_range(s3, bucket)
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{cluster.endpoints[0]},{https_node}")
    with moving(option=len(stored)):
        get_range(s3, bucket)


def test_a_listed_https_node_gets_the_clients_bundle(
    cluster, connect, bucket, stored, monkeypatch, https_node
):
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{cluster.endpoints[0]},{https_node}")
    with mock.patch.object(stores, "Client", side_effect=ValueError) as client:
        get_range(connect(verify=os.devnull), bucket)
    assert client.call_args.kwargs["ca_bundle"] == os.devnull


def test_the_list_of_nodes_never_leads_from_https_to_http(monkeypatch):
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", "https://n1,https://n2,http://n3")
    assert [node.host for node in stores.store_at("https://n1").nodes()] == ["n1", "n2"]
    assert len(stores.store_at("http://n3").nodes()) == 3


def test_a_virtual_host_gets_the_requests(cluster, connect, bucket, stored, moving, monkeypatch):
    """No name is resolved: the test answers in place of botocore's connection."""
    virtual = Config(s3={"addressing_style": "virtual"})
    answer = mock.Mock(status_code=200, headers={}), {"ContentLength": 1}
    with proxy(cluster.endpoints[0], Call.forward) as url, moving(option=1):
        s3 = connect(url.replace("127.0.0.1", "localhost"), config=virtual)
        monkeypatch.setattr(s3._endpoint, "make_request", lambda *_: answer)
        s3.get_object(Bucket=bucket, Key="key", Range=f"bytes=0-{MIB}")


@pytest.mark.filterwarnings("error::objstore_rdma.errors.FallbackWarning")
@pytest.mark.parametrize(
    ("variable", "value", "reason", "logged"),
    [
        ("OBJSTORE_RDMA", "false", "off", None),
        ("OBJSTORE_RDMA", "requier", "failed", "set it to auto"),
        ("OBJSTORE_ENDPOINTS", "n1:9000", "failed", "expected http://"),
        ("OBJSTORE_DEVICES", "mlx5_7", "no_device", "mlx5_7"),
    ],
)
def test_no_setting_makes_a_call_fail(
    connect, bucket, data, moving, monkeypatch, caplog, variable, value, reason, logged
):
    monkeypatch.setenv(variable, value)
    with moving(**{reason: 2 * MIB}):
        round_trip(connect(), bucket, data[:MIB])
    assert [logged in message for message in caplog.messages] == ([True] if logged else [])


@pytest.mark.parametrize("first_call", ["get_object", "upload_fileobj"])
def test_another_store_never_sees_a_token(cluster, connect, bucket, stored, moving, first_call):
    calls = []

    def disguise(call):
        calls.append(call)
        return as_other_store(call)

    with proxy(cluster.endpoints[0], disguise, probe=disguise, port_probe=disguise) as url:
        s3 = connect(url)
        if first_call == "get_object":
            assert get_range(s3, bucket).read() == stored
        round_trip(s3, bucket, stored)
        wait_for_probes()  # an upload does not wait for the second port's probe
        ours = [call for call in calls if "Boto3" not in call.headers["user-agent"]]
        assert all("authorization" not in call.headers and not call.body for call in ours)
        calls.clear()
        stores.store_at(url)._backoff.until = 0
        with moving(unsupported=2 * len(stored)):
            round_trip(s3, bucket, stored)
    assert all("Boto3" in call.headers["user-agent"] for call in calls)


@pytest.mark.parametrize("url", ["https://s3.eu-west-1.amazonaws.com", "http://n1:9000/path"])
def test_some_endpoints_are_never_asked(url):
    assert stores.store_at(url) is None
    assert stores.store_at("http://n1:9000/") is not None


def test_an_endpoint_with_a_path_is_botocores(cluster, connect, bucket, moving):
    cluster.s3.put_object(Bucket=bucket, Key="folder/key", Body=b"a")
    with moving(unsupported=1):
        get_range(connect(f"{cluster.endpoints[0]}/{bucket}"), "folder")


@pytest.mark.https
@pytest.mark.filterwarnings("ignore:Unverified HTTPS")
def test_tls_settings_are_the_clients(connect, bucket, stored, moving, monkeypatch):
    bundle = os.environ["AWS_CA_BUNDLE"]
    once = Config(retries={"max_attempts": 0})
    with pytest.raises(SSLError):  # although the environment's bundle would do
        get_range(connect(verify=True, config=once), bucket)
    stores.store_at.cache_clear()
    monkeypatch.delenv("AWS_CA_BUNDLE")
    with moving(rdma=len(stored)):
        get_range(connect(verify=bundle), bucket)
    with moving(option=len(stored)):
        get_range(connect(verify=False), bucket)
    pair = bundle, os.environ["E2E_TLS_KEY"]  # the nodes' own, which they do not ask for
    with moving(option=len(stored)):
        get_range(connect(verify=bundle, config=Config(client_cert=pair)), bucket)
