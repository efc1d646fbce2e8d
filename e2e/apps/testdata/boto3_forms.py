"""Assumes a role, and prints a Signature V2 and a V4 upload form of that session as JSON."""

import json
import sys

import boto3
from botocore.config import Config

endpoint, bucket = sys.argv[1:]
policy = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*/allowed"}],
}
session = boto3.client("sts", "us-east-1", endpoint_url=endpoint).assume_role(
    RoleArn="arn:aws:iam::000000000000:role/any", RoleSessionName="forms", Policy=json.dumps(policy)
)["Credentials"]

forms = {}
for version in ("s3", "s3v4"):
    s3 = boto3.client(
        "s3",
        endpoint_url=endpoint,
        aws_access_key_id=session["AccessKeyId"],
        aws_secret_access_key=session["SecretAccessKey"],
        aws_session_token=session["SessionToken"],
        config=Config(signature_version=version),
    )
    forms[version] = s3.generate_presigned_post(bucket, version + "/${filename}")
print(json.dumps(forms))
