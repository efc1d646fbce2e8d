"""Uploads standard input over HTTP, and reads it back with stock boto3 and a hook that adds a token.

    boto3_get.py TOKEN CHECKSUMS

CHECKSUMS is the upload's request_checksum_calculation. It prints the stored checksums, and the
bytes that went by RDMA or the SDK's error.
"""

import sys

import boto3
from botocore.config import Config
from botocore.exceptions import FlexibleChecksumError

token, checksums = sys.argv[1:]
s3 = boto3.client("s3", config=Config(request_checksum_calculation=checksums))
s3.put_object(Bucket="bucket", Key="key", Body=sys.stdin.buffer.read())
stored = s3.head_object(Bucket="bucket", Key="key", ChecksumMode="ENABLED")
print(*(name for name in stored if name.startswith("ChecksumCRC")), end=" ")


def add_token(request, **_):
    request.headers["x-amz-rdma-token"] = token


s3.meta.events.register("before-sign.s3.GetObject", add_token)
response = s3.get_object(Bucket="bucket", Key="key")
try:
    response["Body"].read()
    print(response["ResponseMetadata"]["HTTPHeaders"]["x-amz-rdma-bytes-transferred"])
except FlexibleChecksumError:
    print("FlexibleChecksumError")
