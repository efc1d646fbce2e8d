"""Settings from variables and profiles. No test here sends a request."""

import argparse
import itertools
import os
import random
from contextlib import suppress

import botocore.configprovider
import botocore.session
import pytest

from objstore_rdma import Client, _environment
from objstore_rdma._check.command import parse_target

URL = "http://127.0.0.1:1"


@pytest.fixture(autouse=True)
def config_file(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "OBJSTORE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    return tmp_path / "config"


def endpoints(*arguments, **options):
    return [str(endpoint) for endpoint in Client(*arguments, **options)._config.endpoints]


@pytest.mark.parametrize(("name", "highest"), [("traffic_class", 255), ("service_level", 15)])
def test_the_class_is_read_as_people_type_it(monkeypatch, name, highest):
    def read(text):
        monkeypatch.setenv(f"OBJSTORE_{name.upper()}", text)
        return getattr(Client(URL)._config, name)

    texts = ["", "Auto", "0", " 010\r", '"0xA"', str(highest)]
    assert [*map(read, texts)] == [None, None, 0, 10, 10, highest]
    for text in "-1", "1.5", "0x", str(highest + 1):
        with pytest.raises(ValueError, match=f"{name.upper()}.*0 to {highest}"):
            read(text)
    rng = random.Random(1)
    for _ in range(500):
        with suppress(ValueError):
            assert read("".join(rng.choices("019xf-_ ²", k=3))) in (None, *range(highest + 1))


@pytest.mark.parametrize(
    ("text", "options", "transport", "required", "memlock_fallback"),
    [
        (" ", {}, "auto", False, False),
        *[(text, {}, "auto", False, True) for text in (" Auto\r", "1", "ON", '"true"')],
        *[(text, {}, "http", False, False) for text in ("OFF", "0", "False")],
        *[(text, {}, "auto", True, False) for text in ("require", "Required ")],
        ("require", {"require_rdma": False}, "auto", False, True),
        ("require", {"transport": "HTTP"}, "http", False, True),
        ("auto", {"require_rdma": True}, "auto", True, False),
        ("off", {"require_rdma": True}, "auto", True, False),
        ("off", {"transport": "auto"}, "auto", False, False),
    ],
)
def test_the_mode_supplies_defaults_and_arguments_win(
    monkeypatch, text, options, transport, required, memlock_fallback
):
    monkeypatch.setenv("OBJSTORE_RDMA", text)
    config = Client(URL, **options)._config
    assert (config.transport, config.require_rdma) == (transport, required)
    assert config.memlock_fallback == memlock_fallback


@pytest.mark.parametrize(
    ("name", "text", "fix"),
    [
        ("OBJSTORE_RDMA", "requier", "auto.*require.*off"),
        ("OBJSTORE_ENDPOINTS", "n1:9000", "http://"),
        ("OBJSTORE_STATS", "2", "1 or 0"),
    ],
)
def test_a_typo_names_the_variable_and_the_fix(monkeypatch, name, text, fix):
    monkeypatch.setenv("AWS_ENDPOINT_URL", URL)
    monkeypatch.setenv(name, text)
    with pytest.raises(ValueError, match=f"{name}.*{fix}"):
        Client().head("bucket", "key")


def test_lists_come_from_variables_unless_they_are_passed(monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", URL)
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", f"{URL}1, {URL}2/ ,")
    monkeypatch.setenv("OBJSTORE_DEVICES", "mlx5_0:1 mlx5_1")
    assert endpoints() == [f"{URL}1", f"{URL}2"]
    assert endpoints(f"{URL}3") == [f"{URL}3"]
    assert Client()._config.devices == ("mlx5_0:1", "mlx5_1")
    assert Client(devices=())._config.devices == ()


def test_endpoints_have_the_precedence_of_botocore(monkeypatch, config_file):
    provider = getattr(botocore.configprovider, "ConfiguredEndpointProvider", None)  # since 1.31
    for urls in filter(any, itertools.product(*[(f"{URL}{i}", "") for i in range(4)])):
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", urls[0])
        monkeypatch.setenv("AWS_ENDPOINT_URL", urls[1])
        config_file.write_text(
            f"[default]\nendpoint_url = {URL}\n"
            f"[services ours]\n{'s3' if urls[2] else 'sts'} =\n  endpoint_url = {URL}2\n"
            f"[profile job]\nservices = ours\nendpoint_url = {urls[3]}\n"
        )
        expected = next(filter(None, urls))
        assert endpoints(profile="job") == [expected]
        if provider:
            session = botocore.session.Session(profile="job")
            assert (
                provider(session.full_config, session.get_scoped_config(), "s3").provide()
                == expected
            )
    assert endpoints() == [URL]
    monkeypatch.setenv("AWS_PROFILE", "job")
    assert endpoints() == [f"{URL}3"]


@pytest.mark.parametrize(
    ("text", "fix"),
    [
        ("[default]", "AWS_PROFILE"),
        ("[profile job", "Unable to parse"),
        ("[profile job]", "OBJSTORE_ENDPOINTS"),
        ("[profile job]\nendpoint_url = n1", "profile 'job'.*http://"),
        ("[profile job]\nservices = ours", "section 'services ours'"),
        (f"[profile job]\nservices = s\n[services s]\ns3 =\nendpoint_url = {URL}", "indented"),
        (f"[profile job]\nendpoint_url={URL}\nignore_configured_endpoint_urls=True", "no endpoint"),
    ],
)
def test_a_profile_without_a_usable_endpoint_names_the_fix(config_file, text, fix):
    config_file.write_text(text)
    with pytest.raises(ValueError, match=fix):
        Client(profile="job")


def test_random_text_is_understood_or_refused(monkeypatch):
    rng = random.Random(1)
    pieces = ["s3://", "auto", "0", "/", " ", ",", "'", "\n", "\x1b", "é", "\udcff", "bucket"]
    for _ in range(2000):
        text = "".join(rng.choices(pieces, k=rng.randrange(5)))
        monkeypatch.setenv("OBJSTORE_RDMA", text)
        with suppress(ValueError):
            assert _environment.rdma_mode() == ("auto" if "auto" in text else "off")
        with suppress(argparse.ArgumentTypeError):
            target = parse_target(text)
            assert parse_target(f"s3://{target.bucket}/{target.path}") == target
