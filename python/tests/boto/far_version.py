"""Gives boto3 and its libraries the version number in E2E_BOTO3_VERSION, if that is set."""

import os

import boto3
import botocore
import s3transfer

if version := os.environ.get("E2E_BOTO3_VERSION"):
    boto3.__version__ = botocore.__version__ = s3transfer.__version__ = version
