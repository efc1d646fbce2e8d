"""Transfers with healthy nodes."""

import gc
import importlib.util
import multiprocessing
import os
import pickle
import random
import socket
from collections import Counter
from datetime import datetime, timedelta, timezone
from urllib.parse import urlsplit

import botocore.session
import pytest
from botocore.credentials import RefreshableCredentials

from harness import PATIENCE_SECONDS, open_files, prove_ports, wait_for_probes
from objstore_rdma import Client, NotFoundError, PreconditionError, S3Error, Stats, UnavailableError
from objstore_rdma._net.http import Channel
from proxy import Call, proxy, self_signed

MIB = 1 << 20
DATA = random.Random(1).randbytes(20 * MIB + 3)
every_transport = pytest.mark.parametrize("transport", ["dc", "rc", "http"])


@every_transport
def test_objects_come_back_by_the_chosen_transport(cluster, bucket, transport):
    sizes = [1, 0, 9000, 10 * MIB + 1]
    with Client(cluster.endpoints, transport=transport, part_size=5 * MIB) as client:
        for size in sizes:
            stored = client.put_from(bucket, "key", DATA[:size])
            assert cluster.s3.get_object(Bucket=bucket, Key="key")["Body"].read() == DATA[:size]
            buffer = bytearray(size)
            assert client.get_into(bucket, "key", buffer) == stored
            assert buffer == DATA[:size]
    in_body = Counter(http_bytes=1)  # the upload of one byte
    assert client.stats() == Stats(**in_body + Counter({f"{transport}_bytes": 2 * sum(sizes) - 1}))
    assert {access["Transport"] for access in cluster.accesses()} == {transport} - {"http"}


def test_a_large_transfer_uses_every_address_of_a_name_and_every_rail(cluster, bucket, monkeypatch):
    real = socket.getaddrinfo

    def one_record_per_node(host, *args, **options):
        hosts = [urlsplit(url).hostname for url in cluster.endpoints] if host == "store" else [host]
        return [record for host in hosts for record in real(host, *args, **options)]

    # With direct placement, the nodes that access the memory need not be the ones that were asked.
    def send_and_record(channel, signer, request, headers, *body):
        if "x-amz-rdma-token" in headers:
            gateways.add(channel.socket.getpeername())
        return send(channel, signer, request, headers, *body)

    gateways, send = set(), Channel.send
    monkeypatch.setattr(Channel, "send", send_and_record)
    monkeypatch.setattr(socket, "getaddrinfo", one_record_per_node)
    buffer = bytearray(len(DATA))
    with Client("http://store:9000", require_rdma=True, part_size=5 * MIB) as client:
        prove_ports(client)
        for call, memory in (client.put_from, DATA), (client.get_into, buffer):
            cluster.forget_accesses()
            gateways.clear()
            progress = []
            call(bucket, "key", memory, progress=lambda *report, to=progress: to.append(report))
            assert len(gateways) == 4
            assert len({access["Responder"]["Device"] for access in cluster.accesses()}) == 2
            assert len(progress) >= 4
            assert progress == sorted(set(progress))
            assert progress[-1] == (len(DATA), len(DATA))
    assert buffer == DATA


def test_uploads_carry_a_checksum_and_waive_md5(cluster, bucket, write_ids):
    with Client(require_rdma=True) as client:
        assert len({client.put_from(bucket, "key", DATA[:MIB]).etag for _ in range(2)}) == 2
    head = cluster.s3.head_object(Bucket=bucket, Key="key", ChecksumMode="ENABLED")
    assert head["ChecksumCRC32C" if importlib.util.find_spec("awscrt") else "ChecksumCRC32"]


@every_transport
def test_many_buffers_are_joined_and_ranges_read_no_other_byte(cluster, bucket, transport):
    pieces = [DATA[:10], b"", DATA[10:MIB], DATA[MIB : 11 * MIB]]
    spans = [(i * 5000, 100) for i in range(1100)] + [(7, MIB), (7, 3), (10, 5), (11 * MIB, 0)]
    with Client(cluster.endpoints, transport=transport, part_size=10 * MIB) as client:
        client.put_from(bucket, "key", pieces)
        ranges = [(offset, bytearray(size)) for offset, size in spans]
        client.get_ranges(bucket, "key", ranges)
    assert all(buffer == DATA[offset : offset + len(buffer)] for offset, buffer in ranges)
    assert client.stats() == Stats(
        **{f"{transport}_bytes": 11 * MIB + sum(size for _, size in spans)}
    )


@pytest.mark.parametrize(
    ("size", "offset", "fix"),
    [(9, None, "offset=0"), (11, None, "a slice"), (5, 6, "smaller"), (1, -1, "at least 0")],
)
def test_a_wrong_size_names_the_fix_and_leaves_the_buffer(bucket, size, offset, fix):
    with Client() as client:
        client.put_bytes(bucket, "key", b"0123456789")
        buffer = bytearray(size)
        with pytest.raises(ValueError, match=fix):
            client.get_into(bucket, "key", buffer, offset)
        assert buffer == bytes(size)


@pytest.mark.parametrize("versioned", [False, True])
def test_a_read_never_mixes_versions(cluster, bucket, versioned):
    if versioned:
        cluster.s3.put_bucket_versioning(
            Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
        )
    old, buffer = DATA[: 5 * MIB + 1], bytearray(5 * MIB + 1)
    with Client(require_rdma=True, threads=1, part_size=5 * MIB) as client:

        def replace(done, total):
            if done < total:
                client.put_from(bucket, "key", b"x" * total)

        stored = client.put_from(bucket, "key", old)
        scattered = [(0, bytearray(2)), (9, bytearray(2))]
        if versioned:
            assert client.get_into(bucket, "key", buffer, progress=replace) == stored
            assert buffer == old
            client.get_ranges(bucket, "key", scattered, version=stored)
            assert scattered == [(0, old[:2]), (9, old[9:11])]
        else:
            with pytest.raises(PreconditionError, match="replaced"):
                client.get_into(bucket, "key", buffer, progress=replace)
            assert buffer[-1] == 0
            with pytest.raises(PreconditionError, match="replaced"):
                client.get_ranges(bucket, "key", scattered, version=stored)


def test_conditional_writes(cluster, bucket, monkeypatch, write_ids):
    monkeypatch.setattr("objstore_rdma._transfer.multipart._ABORT_SECONDS", PATIENCE_SECONDS)
    with Client() as client:
        first = client.put_from(bucket, "key", b"", overwrite=False)
        client.put_bytes(bucket, "key", b"second", if_match=first.etag)
        for condition in {"overwrite": False}, {"if_match": first.etag}:
            with pytest.raises(PreconditionError):
                client.put_from(bucket, "key", b"third", **condition)
        assert client.get_bytes(bucket, "key") == b"second"
    assert "Uploads" not in cluster.s3.list_multipart_uploads(Bucket=bucket)


def test_keys_stay_text_across_pages(cluster, bucket, write_ids):
    keys = sorted(
        ["a b+c", "a/../b", "/lead", "x//y/", "100%2F", "?q=1#f", "\x01\uffff\r\n<&>", "é漢😀~"]
    )

    def small_pages(call):
        call.path += "&max-keys=3"
        return call.forward()

    with Client() as client, proxy(cluster.endpoints[0], small_pages) as url:
        client.create_bucket(f"s3://{bucket}/")
        stored = [client.put_from(bucket, key, key.encode()) for key in keys]
        assert list(Client(url).list_objects(bucket)) == stored
        assert [info.key for info in client.list_objects(bucket, "a b+")] == ["a b+c"]
        assert client.exists(bucket, keys) == [True] * len(keys)
        for key in keys:
            assert client.get_bytes(bucket, key, 1, 100) == key.encode()[1:]
            assert client.get_bytes(bucket, key, 100) == b""
            client.delete(bucket, key)
            with pytest.raises(NotFoundError) as caught:
                client.head(bucket, key)
            assert str(caught.value).isprintable()
        with pytest.raises(ValueError, match="key is empty"):
            client.delete(bucket, "")


@every_transport
def test_refusals_name_their_cause_and_are_not_retried(bucket, transport):
    wrong = Client(transport=transport, credentials=(os.environ["AWS_ACCESS_KEY_ID"], "wrong"))
    right = Client(transport=transport)
    for client, name, code in (
        (wrong, bucket, "SignatureDoesNotMatch"),
        (right, "absent", "NoSuchBucket"),
    ):
        for call in client.get_into, client.put_from:
            with pytest.raises(S3Error) as caught:
                call(name, "key", bytearray(8 * MIB))
            assert pickle.loads(pickle.dumps(caught.value)).code == code
        assert client.stats() == Stats()


def test_rc_follows_refreshed_credentials(cluster, bucket):
    sts = botocore.session.Session().create_client(
        "sts", "us-east-1", endpoint_url=cluster.endpoints[0]
    )
    issued = []

    def refresh():
        keys = sts.assume_role(
            RoleArn="arn:aws:iam::000000000000:role/any", RoleSessionName="test"
        )["Credentials"]
        issued.append(keys["AccessKeyId"])
        soon = datetime.now(timezone.utc) + timedelta(minutes=5)
        return {
            "access_key": keys["AccessKeyId"],
            "secret_key": keys["SecretAccessKey"],
            "token": keys["SessionToken"],
            "expiry_time": soon.isoformat(),
        }

    credentials = RefreshableCredentials.create_from_metadata(refresh(), refresh, "test")
    with Client(transport="rc", devices="mlx5_0", credentials=credentials) as client:
        for _ in range(3):
            client.put_from(bucket, "key", DATA[:9000])
    with pytest.raises(TypeError, match="profile"):
        pickle.dumps(client)
    assert len(set(issued)) > 3
    assert client.stats() == Stats(rc_bytes=27_000)


def test_tls_checks_the_certificate(cluster, bucket, tmp_path):
    cert, tls = self_signed(tmp_path)
    with proxy(cluster.endpoints[0], Call.forward, tls) as url:
        with Client(url, ca_bundle=cert) as client:
            client.put_bytes(bucket, "key", DATA[:MIB])
            assert client.get_bytes(bucket, "key") == DATA[:MIB]
        for untrusting in (
            Client(url),
            Client(url.replace("127.0.0.1", "localhost"), ca_bundle=cert),
        ):
            with pytest.raises(UnavailableError, match=r"ca_bundle.*certificate verify failed"):
                untrusting.head(bucket, "key")


def read_back(client, bucket):
    buffer = bytearray(MIB)
    client.get_into(bucket, "key", buffer)
    assert buffer == DATA[:MIB]
    client.close()


@pytest.mark.parametrize("transport", ["dc", "rc"])
def test_a_forked_child_and_a_copy_leave_the_parent_working(bucket, transport):
    client = Client(transport=transport, devices="mlx5_0", require_rdma=True)
    client.put_from(bucket, "key", DATA[:MIB])
    child = multiprocessing.get_context("fork").Process(target=read_back, args=(client, bucket))
    child.start()
    child.join(PATIENCE_SECONDS)
    child.kill()
    assert child.exitcode == 0
    read_back(pickle.loads(pickle.dumps(client)), bucket)
    read_back(client, bucket)
    assert client.stats() == Stats(**{f"{transport}_bytes": 2 * MIB})
    with pytest.raises(ValueError, match="closed"):
        client.head(bucket, "key")


def test_a_dropped_client_releases_its_descriptors_and_buffers(bucket):
    def descriptors_after_use():
        buffer = bytearray(9000)
        Client(transport="rc").put_from(bucket, "key", buffer)
        buffer.clear()  # BufferError if a view of it still exists
        wait_for_probes()
        gc.collect()
        # The emulated adapter's thread opens files in these folders at any time.
        adapter = (os.environ["RDMA_DOUBLE_DIR"], "/proc/")
        return sum(not name.startswith(adapter) for name in open_files())

    assert descriptors_after_use() >= descriptors_after_use()


@pytest.mark.parametrize("transport", ["dc", "rc"])
def test_a_registered_buffer_keeps_one_key(cluster, bucket, transport):
    pool = memoryview(bytearray(DATA[:9000] + bytes(18_000)))
    with Client(transport=transport, devices="mlx5_0") as client:
        with client.register(pool):
            client.put_from(bucket, "key", pool[:9000])
            client.get_into(bucket, "key", pool[9000:18_000])
        assert len({access["RKey"] for access in cluster.accesses()}) == 1
        client.get_into(bucket, "key", pool[18_000:])
        assert len({access["RKey"] for access in cluster.accesses()}) == 2
    assert pool == DATA[:9000] * 3
