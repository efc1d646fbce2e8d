"""Makes random boto3 calls, and prints one line with all that each lets a program observe.

Equal seeds give equal calls. This never imports objstore_rdma, and writes to the working directory.
"""

import base64
import gzip
import hashlib
import io
import mmap
import os
import random
import re
import tempfile
import time
import zlib
from functools import partial
from pathlib import Path
from unittest import mock

import boto3
import botocore.endpoint
from boto3.s3.transfer import TransferConfig
from botocore.config import Config

MIB = 1 << 20
SIZES = [0, 1, 9000, MIB - 1, MIB, 3 * MIB + 7, 5 * MIB, 8 * MIB - 1, 8 * MIB, 11 * MIB + 3]
KEYS = ["plain", "a b+c/é%41?#&=", "x/../y//z~"]
ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
IS_RECENT = "request_checksum_calculation" in Config.OPTION_DEFAULTS
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
OBJECT_OPTIONS = [
    {"ContentType": "text/csv", "CacheControl": "no-cache", "Metadata": {"Step": "1  2", "e": ""}},
    {"ContentEncoding": "gzip", "ContentLanguage": "de", "Expires": "2040-01-01"},
    {"ContentDisposition": 'attachment; filename="a"', "Tagging": "a=b&c=d+e", "ACL": "private"},
    {"ChecksumAlgorithm": "SHA256"},
    {"ChecksumAlgorithm": "CRC32", "StorageClass": "STANDARD", "RequestPayer": "requester"},
]
ENCRYPTIONS = [
    {"ServerSideEncryption": "AES256"},
    {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "tenant"},
    CUSTOMER_KEY,
]
BAD_OPTIONS = [
    {"Unknown": 1},
    {"Metadata": {"a": "é"}},
    {"ContentType": 5},
    {"StorageClass": "NONE"},
    {"ChecksumCRC32": "AAAAAA=="},
    {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "missing"},
]
BODIES = ["bytes", "bytearray", "memory", "file", "unbuffered", "trickle", "str", "spooled"] * 2
BODIES += ["temporary", "gzip", "mapped", "view", "pipe"]
# These differ between two runs of plain boto3.
VARYING = {"date", "last-modified", "x-amz-request-id", "x-amz-id-2", "x-amz-version-id"}
VARYING |= {"LastModified", "RequestId", "HostId", "VersionId", "Body", "RetryAttempts"}


class Pipe:
    """A file that cannot seek, and that fails after `limit` bytes."""

    def __init__(self, data=b"", limit=None):
        self.file = io.BytesIO(data)
        self.limit = limit

    def read(self, size=-1):
        self._check()
        return self.file.read(size)

    def write(self, data):
        assert type(data) is bytes
        self._check()
        return self.file.write(data)

    def _check(self):
        if self.limit is not None and self.file.tell() >= self.limit:
            raise ValueError("the pipe broke")


class Trickle(io.BytesIO):
    """A file of the program's own, whose reads are short."""

    def read(self, size=-1):
        return super().read(size if size is None or size < 0 else min(size, 70_001))


def open_body(kind, data):
    """Returns the data as one of BODIES. They have also been written to the file "source"."""
    if kind in ("spooled", "temporary"):
        spooled = partial(tempfile.SpooledTemporaryFile, 2 * MIB)
        file = (spooled if kind == "spooled" else tempfile.NamedTemporaryFile)()
        file.write(data)
        return file
    if kind == "gzip":
        return gzip.GzipFile(fileobj=io.BytesIO(gzip.compress(data, 0)))
    if kind == "mapped" and data:
        with open("source", "rb") as file:
            return mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    if kind in ("file", "unbuffered", "mapped"):
        return open("source", "rb", buffering=0 if kind == "unbuffered" else -1)
    if kind == "str":
        return data.hex()[: len(data)]
    makers = {"bytes": bytes, "bytearray": bytearray, "view": memoryview, "pipe": Pipe}
    return {**makers, "memory": io.BytesIO, "trickle": Trickle}[kind](data)


def position(body):
    body = body.file if isinstance(body, Pipe) else body
    return body.tell() if hasattr(body, "tell") else None


class Progress(list):
    def __init__(self, fails):
        self.errors = [LookupError("stop")] if fails else []

    def __bool__(self):
        return True  # upload_file and download_file ignore a false callback

    def __call__(self, count):
        if self.errors:
            raise self.errors.pop()
        self.append(count)


def digest(data):
    return type(data).__name__, len(data), zlib.crc32(data)


def stable(value, *, random_etag):
    if not isinstance(value, dict):
        return value
    result = {}
    for name in sorted(value):
        if name in VARYING:
            result[name] = "present"
        elif random_etag and name.lower() == "etag":
            result[name] = value[name].partition("-")[2]
        else:
            result[name] = stable(value[name], random_etag=random_etag)
    return result


def describe(response):
    is_kms = response.get("ServerSideEncryption") == "aws:kms"
    return stable(response, random_etag=is_kms or "SSECustomerAlgorithm" in response)


def outcome(call):
    try:
        return call()
    except Exception as error:  # noqa: BLE001
        text = re.sub(r"\.[0-9a-fA-F]{8}'", ".TEMPORARY'", str(error))
        text = re.sub(r" at 0x[0-9a-f]+", "", text)
        details = getattr(error, "response", None) or {}
        return type(error), text, type(error.__context__), details.get("Error", {}).get("Code")


class Program:
    def __init__(self, bucket, seed):
        self.bucket = bucket
        self.random = random.Random(seed)
        self.data = self.random.randbytes(max(SIZES) + 1000)
        self.keys = {}  # what it takes to read each
        self.versions = []
        session = boto3.Session()
        configs = [Config(), Config(retries={"mode": "standard", "max_attempts": 5})]
        if IS_RECENT:
            lazy = ("request_checksum_calculation", "response_checksum_validation")
            configs.append(Config(**dict.fromkeys(lazy, "when_required")))
        self.resources = [session.resource("s3", endpoint_url=ENDPOINT, config=c) for c in configs]
        self.s3 = self.resources[0].meta.client
        wrong = {"aws_access_key_id": "nobody", "aws_secret_access_key": "wrong"}
        self.stranger = session.resource("s3", endpoint_url=ENDPOINT, **wrong)

    def one_in(self, count):
        return self.random.randrange(count) == 0

    def resource(self):
        return self.stranger if self.one_in(25) else self.random.choice(self.resources)

    def transfer(self, method, key, *, add_faults=True, **arguments):
        """Calls a managed method on a client, a bucket or an object."""
        resource = self.resource() if add_faults else self.random.choice(self.resources)
        bucket = "absent" if add_faults and self.one_in(25) else self.bucket
        call = self.random.choice(
            [
                partial(getattr(resource.meta.client, method), Bucket=bucket, Key=key),
                partial(getattr(resource.Bucket(bucket), method), Key=key),
                getattr(resource.Object(bucket, key), method),
            ]
        )
        config = TransferConfig(
            multipart_threshold=self.random.choice([1, 2 * MIB, 8 * MIB, 64 * MIB]),
            multipart_chunksize=self.random.choice([MIB + 1, 5 * MIB + 1, 8 * MIB]),
            use_threads=not self.one_in(4),
        )
        progress = Progress(fails=add_faults and self.one_in(12))
        arguments.update(Callback=progress, Config=None if self.one_in(3) else config)
        result = outcome(partial(call, **arguments))
        return method, key, result, result or sum(progress)

    def upload(self):
        key, start = self.random.choice(KEYS), self.random.randrange(1000)
        data = self.data[start : start + self.random.choice(SIZES)]
        options = dict(self.random.choice([{}, *OBJECT_OPTIONS]))
        if ENDPOINT.startswith("https") and self.one_in(2):
            options.update(self.random.choice(ENCRYPTIONS))
        if has_bad_option := self.one_in(8):
            options.update(self.random.choice(BAD_OPTIONS))
        elif IS_RECENT and "ChecksumAlgorithm" not in options and self.one_in(6):
            options["ChecksumCRC32"] = base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()
        kind = self.random.choice(["path", "path", "file", "memory", "pipe"])
        Path("source").write_bytes(data)
        send, state = partial(self.transfer, key=key, ExtraArgs=options), None
        if kind == "path":
            result = send("upload_file", Filename="absent" if self.one_in(12) else "source")
        elif kind == "pipe":
            # s3transfer reads a pipe beside its requests, and raises the error that comes first.
            breaks = self.one_in(4) and not has_bad_option
            pipe = Pipe(data, MIB if breaks else None)
            result = send("upload_fileobj", Fileobj=pipe, add_faults=not breaks)
        else:
            with open("source", "rb") if kind == "file" else io.BytesIO(data) as file:
                file.seek(min(len(data), self.random.choice([0, 77])))
                result = send("upload_fileobj", Fileobj=file)
                state = file.closed or result[2] or file.tell()
        if result[2] is None:
            self.keys[key] = CUSTOMER_KEY if "SSECustomerKey" in options else {}
        return result, kind, len(data), options, state, outcome(partial(self.stored, key))

    def send_body(self, method, **arguments):
        """Calls put_object or upload_part. Returns the response, and all that can be observed."""
        start, kind = self.random.randrange(1000), self.random.choice(BODIES)
        data = self.data[start : start + self.random.choice(SIZES[2:])]
        Path("source").write_bytes(data)
        body, skipped = open_body(kind, data), 0
        if hasattr(body, "seek"):  # botocore takes a map's length, wherever it stands
            body.seek(skipped := 0 if kind == "mapped" else self.random.choice([0, 0, 0, 77]))
        rest = b"wrong" if self.one_in(3) else data[skipped:]
        extras = [{"ContentMD5": base64.b64encode(hashlib.md5(rest).digest()).decode()}]
        extras += [{"ChecksumCRC32": base64.b64encode(zlib.crc32(rest).to_bytes(4)).decode()}]
        extras += [] if skipped else [{"ContentLength": len(data)}]
        if self.one_in(3) and "ChecksumAlgorithm" not in arguments:
            arguments.update(self.random.choice(extras))
        send = getattr(self.resource().meta.client, method)
        bucket = "absent" if self.one_in(25) else self.bucket
        result = outcome(lambda: send(Bucket=bucket, Body=body, **arguments))
        if isinstance(result, dict):
            return result, (method, kind, len(data), describe(result), position(body))
        # A node that refuses early leaves the position to chance.
        is_final = result[3] in (None, "BadDigest")
        return None, (method, kind, len(data), result, is_final and position(body))

    def put_object(self):
        key, options = self.random.choice(KEYS), dict(self.random.choice([{}, *OBJECT_OPTIONS]))
        if ENDPOINT.startswith("https") and self.one_in(2):
            options.update(self.random.choice(ENCRYPTIONS))
        if self.one_in(8):
            options.update(self.random.choice([*BAD_OPTIONS, {"IfNoneMatch": "*"}]))
        response, seen = self.send_body("put_object", Key=key, **options)
        if response:
            self.keys[key] = CUSTOMER_KEY if "SSECustomerKey" in options else {}
        return seen, options, outcome(partial(self.stored, key))

    def upload_part(self):
        key = self.random.choice(KEYS)
        options = self.random.choice([{}, {"ChecksumAlgorithm": "SHA256"}])
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key=key, **options)
        names = {"Key": key, "UploadId": upload["UploadId"]}
        response, seen = self.send_body("upload_part", **names, PartNumber=1, **options)
        if response:
            part = {name: response[name] for name in ("ETag", "ChecksumSHA256") if name in response}
            parts = {"Parts": [{"PartNumber": 1, **part}]}
            self.s3.complete_multipart_upload(Bucket=self.bucket, **names, MultipartUpload=parts)
            self.keys[key] = {}
        else:
            self.s3.abort_multipart_upload(Bucket=self.bucket, **names)
        return seen, options, outcome(partial(self.stored, key))

    def stored(self, key):
        names = {"Bucket": self.bucket, "Key": key}
        stored = self.s3.get_object(**names, **self.keys.get(key, {}), ChecksumMode="ENABLED")
        self.versions.append((key, {"VersionId": stored["VersionId"], **self.keys[key]}))
        return (
            describe(stored),
            digest(stored["Body"].read()),
            self.s3.get_object_tagging(**names)["TagSet"],
            len(self.s3.list_object_versions(Bucket=self.bucket)["Versions"]),
            self.s3.list_multipart_uploads(Bucket=self.bucket).get("Uploads"),
        )

    def source(self):
        """Returns a key, and the options for reading it."""
        if not self.keys or self.one_in(12):
            return self.random.choice([*KEYS, "absent"]), {}
        if self.one_in(3):
            return self.random.choice(self.versions)
        return self.random.choice(sorted(self.keys.items()))

    def download(self):
        key, options = self.source()
        options = {**options, **self.random.choice([{}, {}, {"ChecksumMode": "ENABLED"}])}
        fetch = partial(self.transfer, key=key, ExtraArgs=options)
        kind = self.random.choice(["path", "path", "file", "memory", "pipe"])
        Path("target").write_bytes(b"old")
        if kind == "path":
            result = fetch("download_file", Filename="no/folder" if self.one_in(10) else "target")
            return result, digest(Path("target").read_bytes()), sorted(os.listdir())
        with open("target", "r+b") if kind == "file" else io.BytesIO(b"old") as file:
            file.seek(2)
            target = Pipe(limit=MIB if self.one_in(4) else None) if kind == "pipe" else file
            result = fetch("download_fileobj", Fileobj=target)
            written = getattr(target, "file", file)
            written.seek(0)
            return result, kind, result[2] or digest(written.read())

    def get_range(self):
        key, options = self.source()
        start = self.random.choice([0, 0, 1, MIB + 5, 20 * MIB])
        end = start + self.random.choice([10, MIB, 2 * MIB, 12 * MIB])
        wanted = self.random.choice([f"{start}-{end}"] * 6 + [f"{start}-", f"-{end}", f"{end}-1"])
        extras = [{"IfMatch": '"0"'}, {"IfNoneMatch": "*"}, {"ResponseContentType": "a/b; c=é"}]
        extras += [{"ChecksumMode": "ENABLED"}, {"PartNumber": 1}]
        extra = self.random.choice(extras) if self.one_in(3) else {}
        get = partial(self.resource().Object(self.bucket, key).get, **options, **extra)
        read = self.random.choice(READERS)

        def get_and_read():
            response = get(Range=f"bytes={wanted}")
            body = response["Body"]
            return describe(response), type(body), read(body), body.tell(), body.read(1)

        return "get", key, wanted, extra, read.__name__, outcome(get_and_read)


def read_all(body):
    body.set_socket_timeout(30)
    return body.readable(), digest(body.read()), body.read()


def read_pieces(body):
    return body.read(0), body.read(5), [digest(chunk) for chunk in body.iter_chunks(MIB)]


def read_lines(body):
    return digest(b"|".join(body.iter_lines(MIB)))


def read_raw(body):
    with body as raw:
        return type(raw), raw.status, digest(b"".join(raw.stream(MIB))), raw.closed


def read_into(body):
    buffer = bytearray(MIB)
    return body.readinto(buffer), digest(buffer), digest(body.read())


def close_early(body):
    start = body.read(100)
    body.close()
    return start, outcome(partial(body.read, 1)), outcome(body.read)


READERS = [read_all, read_all, read_pieces, read_lines, read_raw, close_early]
READERS += [read_into] if IS_RECENT else []


def main(bucket, seed, steps):
    botocore.endpoint.time = mock.Mock(wraps=time, sleep=bool)  # It retries a wrong checksum.
    program = Program(bucket, int(seed))
    actions = [program.upload, program.put_object, program.download]
    actions += [program.upload_part, program.get_range]
    for step in range(int(steps)):
        print(step, repr(actions[step % len(actions)]()).replace(bucket, "BUCKET"))
