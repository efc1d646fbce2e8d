"""Uses keys that XML cannot hold, and keys that it can. Each answer must arrive, and name no other key."""

import sys
from urllib.parse import unquote

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from botocore.parsers import ResponseParserError

endpoint, bucket = sys.argv[1:]
s3 = boto3.client("s3", endpoint_url=endpoint, config=Config(retries={"total_max_attempts": 1}))


def code_of(call, **args) -> str:
    try:
        call(**args)
    except ClientError as error:
        return error.response["Error"]["Code"]
    except ResponseParserError:
        return "unreadable"
    return "success"


for key, fits in {"part\x01": False, "part\uffff": False, "part\t\r\n\x7f\ufffd": True, "part&#x1;": True}.items():
    at, echo = {"Bucket": bucket, "Key": key}, key if fits else None
    assert code_of(s3.get_object, **at) == "NoSuchKey", key
    assert code_of(s3.list_parts, **at, UploadId=key) == "NoSuchUpload", key
    assert s3.list_buckets(Prefix=key)["Buckets"] == []

    created = [s3.create_multipart_upload(**at) for _ in range(4)]
    ids = [answer["UploadId"] for answer in created]
    pages = s3.get_paginator("list_multipart_uploads").paginate(Bucket=bucket, EncodingType="url")
    assert [(unquote(u["Key"]), u["UploadId"]) for u in pages.search("Uploads")] == [(key, i) for i in ids]
    # Without the encoding, a listing that a parser accepted would have to hide or change the key.
    assert (code_of(s3.list_multipart_uploads, Bucket=bucket) == "success") == fits
    for stale in ids[:-1]:
        s3.abort_multipart_upload(**at, UploadId=stale)

    upload = {**at, "UploadId": ids[-1]}
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"data")["ETag"]
    parts = s3.list_parts(**upload)
    assert [part["ETag"] for part in parts["Parts"]] == [etag]
    done = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    assert done["ETag"] == s3.head_object(**at)["ETag"]
    assert [answer.get("Key") for answer in (created[0], parts, done)] == [echo] * 3
    assert code_of(s3.put_object, **at, IfNoneMatch="*") == "PreconditionFailed"
    assert [o["Key"] for o in s3.list_objects(Bucket=bucket)["Contents"]] == [key]
    assert [o["Key"] for o in s3.list_objects_v2(Bucket=bucket, Prefix=key)["Contents"]] == [key]
    assert [o["Key"] for o in s3.list_object_versions(Bucket=bucket)["Versions"]] == [key]

    batch = {"Bucket": bucket, "Delete": {"Objects": [{"Key": key}]}}
    if fits:
        assert s3.delete_objects(**batch)["Deleted"] == [{"Key": key}]
    else:  # the request is no XML either
        assert code_of(s3.delete_objects, **batch) == "MalformedXML"
        s3.delete_object(**at)
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
