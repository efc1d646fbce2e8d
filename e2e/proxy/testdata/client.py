"""Uses a store through a proxy, without retries: client.py ENDPOINT ACCESS_KEY SECRET_KEY [CA_FILE]."""

import http.client
import os
import sys

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

endpoint, access_key, secret_key, *ca = sys.argv[1:]
s3 = boto3.client(
    "s3",
    endpoint_url=endpoint,
    region_name="us-east-1",
    aws_access_key_id=access_key,
    aws_secret_access_key=secret_key,
    verify=ca[0] if ca else None,
    config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}),
)


def refused_then_get(code, **put):
    """A refused upload must leave the connection fit for the next request."""
    try:
        s3.put_object(Key="refused", **put)
        sys.exit("the upload was stored")
    except ClientError as error:
        assert error.response["Error"]["Code"] == code, error
    assert s3.get_object(Bucket="open", Key="key")["Body"].read() == b"data"


for size in 2, 200, 20_000, 1 << 20:
    refused_then_get("NoSuchBucket", Bucket="absent", Body=b"x" * size)
    refused_then_get(
        "InvalidArgument", Bucket="open", Body=b"x" * size, SSECustomerAlgorithm="AES256", SSECustomerKey="short"
    )

# Paths and headers are signed, so any change would be refused.
for key in "a//b", "a/../b", "./c", "%2F +?#;\u00e9", "\u00e9" * 512:
    s3.put_object(Bucket="open", Key=key, Body=key.encode())
    assert s3.get_object(Bucket="open", Key=key)["Body"].read() == key.encode()
http.client._MAXHEADERS = 200  # Python's own limit is 100, like HAProxy's default
metadata = {"under_score": "1", "dot.ted": "2", **{f"m{i}": "value" for i in range(150)}}
s3.put_object(Bucket="open", Key="metadata", Body=b"", Metadata=metadata)
assert s3.head_object(Bucket="open", Key="metadata")["Metadata"] == metadata

body = os.urandom(12 << 20)
etag = s3.put_object(Bucket="open", Key="large", Body=body, ContentType="text/html")["ETag"]
s3.meta.events.register("before-send", lambda request, **_: request.headers.update({"Accept-Encoding": "gzip"}))
got = s3.get_object(Bucket="open", Key="large")
assert got["ETag"] == etag and got["Body"].read() == body
