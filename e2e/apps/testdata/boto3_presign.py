"""Prints boto3's default presigned URLs for one key as JSON."""

import json
import sys

import boto3

endpoint, bucket, key, upload_id, disposition = sys.argv[1:]
s3 = boto3.client("s3", endpoint_url=endpoint)


def presign(operation: str, **params: str | int) -> str:
    return s3.generate_presigned_url(operation, {"Bucket": bucket, "Key": key, **params})


urls = {
    "put": presign("put_object"),
    "get": presign("get_object"),
    "attachment": presign("get_object", ResponseContentDisposition=disposition),
    "part": presign("upload_part", UploadId=upload_id, PartNumber=1),
}
print(json.dumps(urls))
