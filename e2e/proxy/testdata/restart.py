"""Writes and reads with boto3's own retries: restart.py ENDPOINT ACCESS_KEY SECRET_KEY [ADDRESS…].

The endpoint's name resolves to the addresses, if there are any. For each line of standard input,
it lets every thread finish another request, and prints what has happened since the last "reset".
"""

import collections
import json
import os
import random
import socket
import sys
import threading
import time

import boto3
from botocore.exceptions import ClientError, ResponseStreamingError

THREADS = 8
endpoint, access_key, secret_key, *addresses = sys.argv[1:]
if addresses:
    resolve = socket.getaddrinfo
    socket.getaddrinfo = lambda _, *rest: [
        info for a in random.sample(addresses, len(addresses)) for info in resolve(a, *rest)
    ]
s3 = boto3.client(
    "s3",
    endpoint_url=endpoint,
    region_name="us-east-1",
    aws_access_key_id=access_key,
    aws_secret_access_key=secret_key,
)
changed = threading.Condition()
counts, failures, finished = collections.Counter(), collections.Counter(), set()


def work(key):
    stored = None
    while True:
        failure, answer = None, {}
        try:
            if stored is None:
                body = os.urandom(16 << 10)
                answer = s3.put_object(Bucket="open", Key=key, Body=body)
                stored = body
            else:
                body, stored = stored, None
                answer = s3.get_object(Bucket="open", Key=key)
                assert answer["Body"].read() == body
        except ResponseStreamingError:  # no SDK repeats a body that has begun
            failure = "cut"
        except Exception as error:
            failure = str(error) if isinstance(error, ClientError) else type(error).__name__
        with changed:
            counts["Requests"] += 1
            counts["Retried"] += answer.get("ResponseMetadata", {}).get("RetryAttempts", 0) > 0
            failures.update([failure] if failure else [])
            finished.add(key)
            changed.notify()
        time.sleep(random.uniform(0, 0.5))  # leaves processor time for the nodes


for i in range(THREADS):
    threading.Thread(target=work, args=(f"{os.getpid()}-{i}",), daemon=True).start()
for line in sys.stdin:
    with changed:
        finished.clear()
        changed.wait_for(lambda: len(finished) == THREADS)
        print(json.dumps({**counts, "Failures": failures}), flush=True)
        if line == "reset\n":
            counts.clear()
            failures.clear()
