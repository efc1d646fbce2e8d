"""Stores and reads an object with boto3, which only the environment configures."""

import sys

import boto3

bucket, key = sys.argv[1:]
session = boto3.Session()
assert session.get_credentials().method == "assume-role-with-web-identity"
s3 = session.client("s3")
s3.put_object(Bucket=bucket, Key=key, Body=b"weights")
assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == b"weights"
