"""Every mode on the nodes of startForEncryption in e2e/s3rdma. The last has lost its key file."""

import random
import uuid

import pytest
import torch
import torch.distributed.checkpoint as dcp
from torch.utils.data import DataLoader

from objstore_rdma import BatchEntry, Client, Encryption
from objstore_rdma.checkpoint import StorageReader, StorageWriter
from objstore_rdma.dataset import ObjectDataset
from objstore_rdma.errors import PreconditionError, S3Error
from objstore_rdma.safetensors import load_file, save_file

pytestmark = pytest.mark.filterwarnings(
    "ignore:torch.distributed is disabled",
    "ignore:.*use of fork",
    "error::objstore_rdma.errors.FallbackWarning",
)

BUCKET = "by-default"
PART = 5 << 20
DATA = random.Random(1).randbytes(2 * PART + 2)
KEY = bytes(range(32))
MODES = {  # with what a HEAD shows
    "default": (None, {"SSEKMSKeyId": "tenant"}),
    "s3": (Encryption.s3(), {"ServerSideEncryption": "AES256"}),
    "kms": (Encryption.kms("alias/default", {"team": "é"}), {"SSEKMSKeyId": "default"}),
    "customer": (Encryption.customer(KEY), {"SSECustomerAlgorithm": "AES256"}),
}


@pytest.fixture(params=MODES)
def mode(request):
    return request.param


@pytest.fixture
def key():
    return uuid.uuid4().hex


def connect(cluster, encryption, **options):
    return Client(cluster.endpoints[:-1], encryption=encryption, part_size=PART, **options)


def assert_encrypted(cluster, mode, prefix):
    options = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": KEY}
    for item in cluster.s3.list_objects_v2(Bucket=BUCKET, Prefix=prefix)["Contents"]:
        head = cluster.s3.head_object(
            Bucket=BUCKET, Key=item["Key"], **(options if mode == "customer" else {})
        )
        assert MODES[mode][1].items() <= head.items()


@pytest.mark.parametrize(("transport", "checksum"), [("dc", True), ("rc", False), ("http", True)])
def test_transfers(cluster, mode, key, transport, checksum):
    with connect(cluster, MODES[mode][0], transport=transport, checksum=checksum) as client:
        empty = client.put_bytes(BUCKET, key, b"", overwrite=False)
        assert client.get_bytes(BUCKET, key) == b""
        info = client.put_from(BUCKET, key, DATA, if_match=empty.etag)
        with pytest.raises(PreconditionError):
            client.put_bytes(BUCKET, key, b"late", if_match=empty.etag)
        buffer = bytearray(len(DATA))
        assert client.get_into(BUCKET, key, buffer) == info == client.head(BUCKET, key)
        assert buffer == DATA
        assert getattr(client.stats(), f"{transport}_bytes") >= 2 * len(DATA)

        ranges = [(at, bytearray(20_000)) for at in (1, 100_000, PART - 9, len(DATA) - 20_000)]
        client.get_ranges(BUCKET, key, ranges)
        assert all(got == DATA[at : at + len(got)] for at, got in ranges)
        assert client.get_bytes(BUCKET, key, 16_367, 2) == DATA[16_367:16_369]
        results = client.get_batch(BUCKET, [BatchEntry(key, PART, 99), "missing"], buffer)
        assert [result.status for result in results] == [200, 404]
        assert buffer[:99] == DATA[PART : PART + 99]
        assert client.exists(BUCKET, [key, "missing"]) == [True, False]
    assert_encrypted(cluster, mode, key)


def test_checkpoints_safetensors_and_datasets(cluster, mode, key):
    path = f"s3://{BUCKET}/{key}"
    with connect(cluster, MODES[mode][0]) as client:
        for _ in range(2):  # the second save replaces the first
            saved, loaded = {"w": torch.rand(300, 100)}, {"w": torch.zeros(300, 100)}
            dcp.save(saved, storage_writer=StorageWriter(f"{path}/step", client))
            dcp.load(loaded, storage_reader=StorageReader(f"{path}/step", client))
            assert torch.equal(loaded["w"], saved["w"])

        save_file(client, BUCKET, f"{key}/model", saved)
        assert torch.equal(load_file(client, BUCKET, f"{key}/model")["w"], saved["w"])

        samples = [DATA[: i * 9001] for i in range(4)]
        for i, sample in enumerate(samples):
            client.put_from(BUCKET, f"{key}/train/{i}", sample)
        dataset = ObjectDataset(f"{path}/train", client, transform=lambda _, data: bytes(data))
        loader = DataLoader(
            dataset, batch_size=4, num_workers=1, multiprocessing_context="fork", collate_fn=list
        )
        assert list(loader) == [samples]
    assert_encrypted(cluster, mode, key)


@pytest.mark.parametrize(
    ("written", "read"),
    [(KEY, None), (KEY, bytes(32)), (None, KEY)],
    ids=["none", "wrong", "extra"],
)
def test_a_read_with_another_customer_key_says_so(cluster, key, written, read):
    with connect(cluster, written and Encryption.customer(written)) as client:
        info = client.put_bytes(BUCKET, key, b"secret")
    with connect(cluster, read and Encryption.customer(read)) as client:
        for version in (info, None):  # without one, a HEAD comes first
            with pytest.raises(S3Error, match="customer key"):
                client.get_into(BUCKET, key, bytearray(6), version=version)
        with pytest.raises(S3Error, match="customer key"):
            client.head(BUCKET, key)
        assert client.get_batch(BUCKET, [key], bytearray(6))[0].ok == (written is None)


@pytest.mark.parametrize("mode", ["s3", "kms", "customer"])
def test_headers_replace_the_encryption_of_the_client(cluster, mode, key):
    encryption = MODES[mode][0]
    with (
        connect(cluster, Encryption.kms("unused")) as writer,
        connect(cluster, encryption) as reader,
    ):
        for size in 9000, PART + 1:
            with writer.open_upload(BUCKET, key, headers=encryption.create_headers) as stream:
                stream.write(DATA[:size])
            assert reader.get_bytes(BUCKET, key) == DATA[:size]
            assert_encrypted(cluster, mode, key)


def test_an_unknown_master_key_is_refused(cluster, key):
    with connect(cluster, Encryption.kms("mistyped")) as client:
        with pytest.raises(S3Error, match="mistyped"):
            client.put_from(BUCKET, key, DATA)
        assert client.exists(BUCKET, [key]) == [False]


def test_requests_leave_a_node_without_its_kms(cluster, key):
    data = DATA[:50_000]
    with Client(cluster.endpoints[-2:]) as client:
        client.put_from(BUCKET, key, data)
        assert client.get_bytes(BUCKET, key) == data
        assert client.stats().retries > 0


def test_batches_leave_a_node_without_its_kms_although_it_is_least_busy(cluster, key):
    data = DATA[:50_000]
    cluster.s3.put_object(Bucket=BUCKET, Key=key, Body=data)
    with Client(cluster.endpoints[-2:]) as client, client._open() as transport:
        router = transport._router
        router._load.update({n: 1 for n in router.nodes if n.address in cluster.endpoints[-2]})
        buffer = bytearray(len(data))
        client.get_batch(BUCKET, [key], buffer)[0].check()
        assert buffer == data
