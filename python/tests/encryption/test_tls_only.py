"""A policy that requires TLS keeps a bucket's bodies off RDMA, unless it allows RDMA by name."""

import io
import json
import os
import warnings

import boto3
import boto3.s3.inject
import botocore.session
import pytest

from objstore_rdma import BatchEntry, Client, RDMAUnavailableError
from objstore_rdma._boto3 import hooks
from objstore_rdma._fsspec.filesystem import ObjstoreFileSystem
from objstore_rdma.errors import FallbackWarning

DATA = os.urandom(2 << 20)
WHY = "allow objstore:UseRDMA in the bucket policy"


def require_tls(cluster, bucket, *, allow_rdma):
    objects = {"Principal": "*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    plain = {"Bool": {"aws:SecureTransport": "false"}}
    statements = [{"Effect": "Deny", "Action": "s3:*", "Condition": plain, **objects}]
    if allow_rdma:
        statements.append({"Effect": "Allow", "Action": "objstore:UseRDMA", **objects})
    cluster.s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statements}))
    session = botocore.session.Session()
    for endpoint in cluster.endpoints[1:]:  # this brings each node's copy up to date
        session.create_client("s3", endpoint_url=endpoint).get_bucket_policy(Bucket=bucket)


def rdma_bytes(cluster):
    return cluster.metric("objstore_s3_rdma_bytes_total")


def round_trip(client, bucket):
    client.put_from(bucket, "key", DATA)
    whole, batched = bytearray(len(DATA)), bytearray(len(DATA))
    client.get_into(bucket, "key", whole)
    client.get_batch(bucket, [BatchEntry("key")], batched)
    assert whole == batched == DATA
    whole.clear()  # this fails if a discarded exception still holds the buffer


@pytest.mark.parametrize("transport", ["dc", "rc"])
def test_client(cluster, bucket, transport):
    require_tls(cluster, bucket, allow_rdma=False)
    with Client(cluster.endpoints, transport=transport) as client:
        before = rdma_bytes(cluster)
        with pytest.warns(FallbackWarning, match=WHY):
            round_trip(client, bucket)
        assert rdma_bytes(cluster) == before
        assert client.stats().fallbacks == {"tls_required": 3}

        round_trip(client, "bucket")  # no route is avoided
        require_tls(cluster, bucket, allow_rdma=True)
        round_trip(client, bucket)
        assert rdma_bytes(cluster) == before + 6 * len(DATA)


def test_a_client_that_requires_rdma_says_why_it_fails(cluster, bucket):
    require_tls(cluster, bucket, allow_rdma=False)
    with (
        Client(cluster.endpoints, require_rdma=True) as client,
        pytest.raises(RDMAUnavailableError, match=WHY),
    ):
        client.put_from(bucket, "key", DATA)


def test_fsspec(cluster, bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_RDMA", "auto")
    monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(cluster.endpoints))
    fs, before = ObjstoreFileSystem(skip_instance_cache=True), rdma_bytes(cluster)
    require_tls(cluster, bucket, allow_rdma=False)
    with pytest.warns(FallbackWarning, match=WHY):
        fs.pipe(f"{bucket}/key", DATA)
    assert fs.cat(f"{bucket}/key") == DATA
    assert rdma_bytes(cluster) == before

    require_tls(cluster, bucket, allow_rdma=True)
    with warnings.catch_warnings(action="error", category=FallbackWarning):
        fs.pipe(f"{bucket}/key", DATA)
        assert fs.cat(f"{bucket}/key") == DATA
    assert rdma_bytes(cluster) > before + len(DATA)


def test_boto3_keeps_rdma_for_other_buckets(cluster, bucket, monkeypatch):
    monkeypatch.setenv("OBJSTORE_RDMA", "require")
    hooks.install(boto3.s3.inject)
    s3 = boto3.Session().client("s3", endpoint_url=cluster.endpoints[0])
    require_tls(cluster, bucket, allow_rdma=False)
    before = rdma_bytes(cluster)
    for name, by_rdma in ((bucket, 0), ("bucket", len(DATA))):
        s3.upload_fileobj(io.BytesIO(DATA), name, "key")
        assert rdma_bytes(cluster) == before + by_rdma
