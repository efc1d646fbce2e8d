"""Renewal and web identity, against a small STS and with a clock that the test moves."""

import multiprocessing
import os
import pickle
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from types import SimpleNamespace
from urllib.parse import parse_qs

import pytest
from botocore.exceptions import ClientError

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client, CredentialsError, TemporaryCredentials
from objstore_rdma._net import credentials
from proxy import Answer, proxy


class Store:
    """Issues sessions of an hour, whose session token is the web identity token."""

    def __init__(self, token_file):
        self.token_file = token_file
        self.now = time.time()
        self.tokens, self.refusals, self.revoked = [], [], set()
        self.answering = threading.Event()
        self.answering.set()

    def handle(self, call):
        if call.path != "/":
            session = call.headers["x-amz-security-token"]
            return Answer(400 if session in self.revoked else 200, {"etag": session}, b"")
        assert "authorization" not in call.headers
        (token,) = parse_qs(call.body.decode())["WebIdentityToken"]
        self.tokens.append(token)
        assert self.answering.wait(PATIENCE_SECONDS)
        if self.refusals:
            error = f"<Error><Code>{self.refusals.pop()}</Code><Message>{token}</Message></Error>"
            return Answer(400, {}, f'<R xmlns="sts">{error}</R>'.encode())
        expires = datetime.fromtimestamp(self.now + 3600, timezone.utc).isoformat()
        body = f"""<R xmlns="sts"><Result><Credentials><AccessKeyId>a</AccessKeyId>
            <SecretAccessKey>b</SecretAccessKey><SessionToken>{token}</SessionToken>
            <Expiration>{expires}</Expiration></Credentials></Result></R>"""
        return Answer(200, {}, body.encode())


@pytest.fixture
def store(monkeypatch, tmp_path):
    store = Store(tmp_path / "token")
    store.token_file.write_text("first-jwt\n")
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    clock = SimpleNamespace(time=lambda: store.now, monotonic=lambda: store.now)
    monkeypatch.setattr(credentials, "time", clock)
    with proxy("", store.handle) as store.url, Client(store.url, transport="http") as store.client:
        for name, value in {
            "AWS_ROLE_ARN": "arn:aws:iam::000000000000:role/r",
            "AWS_WEB_IDENTITY_TOKEN_FILE": store.token_file,
            "AWS_CONFIG_FILE": tmp_path / "config",
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            "https_proxy": store.url,  # so that even a broken client cannot reach AWS
            "no_proxy": "127.0.0.1",
        }.items():
            monkeypatch.setenv(name, str(value))
        yield store
        store.answering.set()


def session_of(client):
    return client.head("bucket", "key").etag


def test_threads_share_one_exchange_and_wait_out_throttling(store):
    store.refusals = ["Throttling"]
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(session_of, [store.client] * 8)) == {"first-jwt"}
    assert store.tokens == ["first-jwt"] * 2


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_slow_renewal_delays_neither_requests_nor_a_forked_child(store):
    session_of(store.client)
    store.token_file.write_text("second-jwt")
    store.answering.clear()
    store.now += 3400
    assert [session_of(store.client) for _ in range(5)] == ["first-jwt"] * 5
    wait_until(lambda: store.tokens == ["first-jwt", "second-jwt"])

    def child():
        assert session_of(store.client) == "first-jwt"
        wait_until(lambda: session_of(store.client) == "second-jwt")

    process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
    process.start()
    wait_until(lambda: len(store.tokens) == 3, "the child's own renewal")
    store.answering.set()
    process.join(PATIENCE_SECONDS)
    assert process.exitcode == 0
    wait_until(lambda: session_of(store.client) == "second-jwt")
    assert len(store.tokens) == 3


def test_a_failed_renewal_matters_only_after_the_expiry(store):
    session_of(store.client)
    store.refusals = ["InvalidIdentityToken"] * 2
    store.now += 3599
    session_of(store.client)
    wait_until(lambda: store.client._local._credentials.state.error)
    assert session_of(store.client) == "first-jwt"
    store.now += 2
    for _ in range(3):
        with pytest.raises(CredentialsError, match=r"InvalidIdentityToken: \[redacted\]"):
            store.client.exists("bucket", ["key"])
    assert len(store.tokens) == 3
    store.now += 2
    assert session_of(store.client) == "first-jwt"


def test_a_refused_session_is_replaced(store):
    store.revoked.add(session_of(store.client))
    store.token_file.write_text("second-jwt")
    assert session_of(store.client) == "second-jwt"


def test_sts_may_have_its_own_endpoint(store, monkeypatch):
    sts = Store(None)
    with proxy("", sts.handle) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", url)
        session_of(store.client)
    assert (sts.tokens, store.tokens) == (["first-jwt"], [])


def test_a_profiles_token_goes_to_the_store_too(store, tmp_path):
    role = f"role_arn = {os.environ['AWS_ROLE_ARN']}"
    (tmp_path / "other").write_text("other-jwt")
    (tmp_path / "config").write_text(
        f"[profile web]\n{role}\nweb_identity_token_file = {tmp_path}/other\n"
        f"[profile chain]\n{role}\nsource_profile = web\n"
    )
    assert session_of(Client(store.url, transport="http", profile="web")) == "other-jwt"
    store.refusals = ["AccessDenied"]
    with pytest.raises(ClientError, match="AccessDenied"):
        session_of(Client(store.url, transport="http", profile="chain"))
    assert store.tokens == ["other-jwt"] * 2


def test_a_chained_profile_outlasts_botocores_three_attempts(store, tmp_path, monkeypatch):
    role = f"role_arn = {os.environ['AWS_ROLE_ARN']}"
    (tmp_path / "config").write_text(
        f"[profile web]\n{role}\nweb_identity_token_file = {store.token_file}\n"
        f"[profile chain]\n{role}\nsource_profile = web\n"
    )
    monkeypatch.setenv("AWS_RETRY_MODE", "standard")  # the default from botocore 1.44 on
    monkeypatch.setattr("botocore.endpoint.time", SimpleNamespace(sleep=lambda _: None))
    store.refusals = ["AccessDenied", *["Throttling"] * 4]  # from the end
    with pytest.raises(ClientError, match="AccessDenied"):
        session_of(Client(store.url, transport="http", profile="chain"))


@pytest.mark.parametrize("content", [b"\n", b"\xff", b"x" * 70_000], ids=len)
def test_a_file_without_a_token_is_not_sent(store, content):
    store.token_file.write_bytes(content)
    with pytest.raises(CredentialsError, match="does not contain"):
        session_of(store.client)
    assert not store.tokens


def fetch():
    return TemporaryCredentials("a", "hidden", "hidden-too")


def test_a_function_supplies_credentials(store):
    client = Client(store.url, transport="http", credentials=fetch)
    assert session_of(client) == session_of(pickle.loads(pickle.dumps(client))) == "hidden-too"
    assert "hidden" not in repr(fetch())
    with pytest.raises(CredentialsError, match="TemporaryCredentials"):
        session_of(Client(store.url, transport="http", credentials=dict))
