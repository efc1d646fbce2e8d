"""Object headers, part sizes and node features."""

import base64
import random
from contextlib import suppress
from dataclasses import replace

import pytest

from objstore_rdma import Client, Encryption
from objstore_rdma._net.features import Features
from objstore_rdma._transfer.object_headers import ObjectHeaders
from objstore_rdma._transfer.part_writer import part_limit

SSE = "x-amz-server-side-encryption"
KEY = base64.b64encode(bytes(range(32))).decode()
DATE = "Thu, 01 Jan 1970 01:00:00 GMT"


def check(headers, url="http://127.0.0.1:9000", **options):
    return ObjectHeaders.of(Client(url, **options).__getstate__(), headers, overwrite=True)


def mutations(text):
    rng = random.Random(8)
    for _ in range(1000):
        chars = list(text)
        for _ in range(rng.randint(1, 4)):
            chars[rng.randrange(len(chars))] = rng.choice([*"\r\n\0 :,.-+0é²", "", "9" * 30])
        yield "".join(chars)


@pytest.mark.parametrize(
    ("headers", "fix"),
    [
        ({"ContentType": "a"}, "Content-Type"),
        ({"x-amz-copy-source": "b/k"}, "not a header of an object"),
        ({"Content-Length": "0"}, "not a header of an object"),
        ({"x-amz-meta-a": "1", "X-Amz-Meta-A": "2"}, "twice"),
        ({"x-amz-meta-a": "1\r\nx-amz-acl: public-read"}, "printable ASCII"),
        ({"x-amz-meta-a": None}, "expected a str"),
        ("Content-Type: a", "mapping"),
        ({f"{SSE}-customer-key": KEY}, "https://"),
        ({f"{SSE}-customer-key": KEY, f"{SSE}-customer-key-MD5": "x"}, "does not match"),
    ],
)
def test_bad_headers_name_the_fix(headers, fix):
    with pytest.raises((TypeError, ValueError), match=fix) as caught:
        check(headers)
    assert KEY not in str(caught.value)


def test_only_a_kind_of_encryption_replaces_the_clients():
    kms = Encryption.kms("a")
    assert check({SSE: "AES256"}, encryption=kms).create == {SSE: "AES256"}
    other_key = {f"{SSE}-aws-kms-key-id": "b"}
    assert check(other_key, encryption=kms).create == {SSE: "aws:kms", **other_key}
    own = check({f"{SSE}-customer-key": KEY}, "https://127.0.0.1", encryption=kms)
    assert own.create == own.part == own.commit == Encryption.customer(KEY).access_headers


def test_fuzzed_headers_stay_one_line():
    config = Client("http://127.0.0.1:9000").__getstate__()
    for text in mutations("x-amz-meta-some-long-name=some value"):
        name, _, value = text.partition("=")
        with suppress(ValueError):
            ((name, value),) = ObjectHeaders.of(
                config, {name: value}, overwrite=True
            ).create.items()
            assert all(" " <= char <= "~" for char in name + value)
            assert not {":", " "} & set(name)


def test_fuzzed_dates_give_a_time_or_none():
    assert {type(Features.of(200, {"date": d}).now()) for d in mutations(DATE)} == {int, type(None)}


def test_a_nodes_clock_runs_on_after_its_response():
    features = Features.of(503, {"x-objstore-features": "later, write-id", "date": DATE})
    assert features.has_write_ids
    assert replace(features, received_at=features.received_at - 1000).now() >= 4600


@pytest.mark.parametrize(("part_mib", "tib"), [(5, 3), (64, 5)])
def test_a_stream_holds_terabytes(part_mib, tib):
    assert sum(part_limit(part_mib << 20, sent) for sent in range(10_000)) >= tib << 40
