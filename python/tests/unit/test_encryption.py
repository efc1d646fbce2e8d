"""What the client checks before it sends a key."""

import base64
import logging

import pytest

from objstore_rdma import Client, Encryption
from proxy import Answer, proxy

KEY = bytes(range(224, 256))


@pytest.mark.parametrize(
    "spelling",
    [
        KEY,
        bytearray(KEY),
        KEY.hex().upper() + "\n",
        base64.b64encode(KEY).decode(),
        base64.urlsafe_b64encode(KEY).decode().rstrip("="),
    ],
)
def test_a_customer_key_has_many_spellings_and_is_never_printed(spelling):
    encryption = Encryption.customer(spelling)
    sent = encryption.access_headers["x-amz-server-side-encryption-customer-key"]
    assert base64.b64decode(sent) == KEY
    assert repr(encryption) == "Encryption(mode='SSE-C')"


@pytest.mark.parametrize("key", [b"", KEY[1:], KEY.hex().encode(), "p" * 32])
def test_a_key_of_another_size_is_refused(key):
    with pytest.raises(ValueError, match="32"):
        Encryption.customer(key)


def test_a_customer_key_needs_https_at_every_endpoint():
    with pytest.raises(ValueError, match=r"unencrypted to http://127\.0\.0\.1:2"):
        Client(["https://127.0.0.1:1", "http://127.0.0.1:2"], encryption=Encryption.customer(KEY))


def test_signed_headers_stay_out_of_the_debug_log(caplog):
    caplog.set_level(logging.DEBUG)
    with (
        proxy("", lambda _: Answer(200, {"etag": "e"}, b"")) as url,
        Client(url, transport="http", credentials=("a", "b", "session-secret")) as client,
    ):
        client.head("bucket", "key")
    assert caplog.records
    assert "session-secret" not in caplog.text
