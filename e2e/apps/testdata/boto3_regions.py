"""Uploads each file in ./source and downloads it to ./downloaded, signing for the region that the file is named after."""

import os
import sys

import boto3
from botocore.client import BaseClient

endpoint, bucket = sys.argv[1:]


def client(region: str) -> BaseClient:
    """Returns a new client. A reused one could have learned the server's region from an earlier error."""
    return boto3.client("s3", endpoint_url=endpoint, region_name=region)


client("eu-west-1").create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
os.mkdir("downloaded")
for region in os.listdir("source"):
    client(region).head_bucket(Bucket=bucket)
    client(region).upload_file(f"source/{region}", bucket, region)
    client(region).download_file(bucket, region, f"downloaded/{region}")
    assert client(region).list_objects_v2(Bucket=bucket, Prefix=region)["KeyCount"] == 1
