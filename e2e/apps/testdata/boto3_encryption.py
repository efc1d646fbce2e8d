"""Uploads, copies and downloads the folder "source". Further arguments are NAME=VALUE for writes."""

import os
import sys

import boto3

endpoint, bucket, *pairs = sys.argv[1:]
write = dict(pair.split("=") for pair in pairs)
read = {name: value for name, value in write.items() if name.startswith("SSECustomer")}
copy = write | {"CopySource" + name: value for name, value in read.items()}

s3 = boto3.client("s3", endpoint_url=endpoint)
os.mkdir("downloaded")
for name in os.listdir("source"):
    s3.upload_file(f"source/{name}", bucket, f"up/{name}", dict(write))
    s3.copy({"Bucket": bucket, "Key": f"up/{name}"}, bucket, f"copy/{name}", dict(copy))
    s3.download_file(bucket, f"copy/{name}", f"downloaded/{name}", dict(read))
