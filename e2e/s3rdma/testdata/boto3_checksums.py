"""Stores standard input with each checksum that S3 added in 2026, and reads it back.

    boto3_checksums.py

The keys are ALGORITHM/whole and ALGORITHM/parts. It prints each algorithm and its value for the input.
"""

import base64
import hashlib
import io
import sys

import boto3
from awscrt.checksums import XXHash
from boto3.s3.transfer import TransferConfig

DIGESTS = {
    "SHA512": lambda data: hashlib.sha512(data).digest(),
    "MD5": lambda data: hashlib.md5(data).digest(),
    "XXHASH64": XXHash.compute_xxhash64,
    "XXHASH3": XXHash.compute_xxhash3_64,
    "XXHASH128": XXHash.compute_xxhash3_128,
}
PART = 5 << 20

s3 = boto3.client("s3")
body = sys.stdin.buffer.read()
for name, digest in DIGESTS.items():
    field, value = "Checksum" + name, base64.b64encode(digest(body)).decode()
    whole = {"Bucket": "bucket", "Key": name + "/whole"}
    # boto3 computes all but MD5 by itself.
    s3.put_object(**whole, Body=body, **({field: value} if name == "MD5" else {"ChecksumAlgorithm": name}))
    read = s3.get_object(**whole, ChecksumMode="ENABLED")
    assert read["Body"].read() == body and read[field] == value, read
    if name != "MD5":
        config = TransferConfig(multipart_threshold=PART, multipart_chunksize=PART, preferred_transfer_client="classic")
        s3.upload_fileobj(io.BytesIO(body), "bucket", name + "/parts", {"ChecksumAlgorithm": name}, Config=config)
        composite = base64.b64encode(digest(digest(body[:PART]) + digest(body[PART:]))).decode() + "-2"
        read = s3.get_object(Bucket="bucket", Key=name + "/parts", ChecksumMode="ENABLED")
        assert read["Body"].read() == body and read[field] == composite, read
    print(name, value)
