"""The `headers` of uploads."""

import uuid

import pytest

from objstore_rdma import Client

PART = 5 << 20


@pytest.mark.parametrize("size", [1, 9000, PART + 1])
def test_headers_reach_the_object(cluster, bucket, size):
    headers = {
        "Content-Type": "text/csv",
        "cache-control": " max-age=5\n",
        "X-Amz-Meta-Run_ID": 'a  "b", c',
        "x-amz-tagging": "team=a%2Bb",
    }
    with Client(part_size=PART) as client:
        client.put_from(bucket, "from", bytes(size), headers=headers)
        client.put_bytes(bucket, "bytes", b"", headers=headers)
        client.put_many(bucket, {"many": b""}, headers=headers)
        with client.open_upload(bucket, "stream", headers=headers) as stream:
            stream.write(bytes(size))
    for key in "from", "bytes", "many", "stream":
        head = cluster.s3.head_object(Bucket=bucket, Key=key)
        assert (head["ContentType"], head["CacheControl"]) == ("text/csv", "max-age=5")
        assert head["Metadata"] == {"run_id": 'a  "b", c'}
        tags = cluster.s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]
        assert tags == [{"Key": "team", "Value": "a+b"}]


def test_a_locked_object_gets_the_checksum_that_it_needs(cluster):
    bucket = f"locked-{uuid.uuid4().hex}"
    cluster.s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    with Client(checksum=False) as client:
        client.put_from(bucket, "key", bytes(9000), headers={"x-amz-object-lock-legal-hold": "ON"})
    assert cluster.s3.head_object(Bucket=bucket, Key="key")["ObjectLockLegalHoldStatus"] == "ON"
