"""Single requests to an open SQS listener."""

import contextlib
import http.client
import json

LISTENER = "ottla.sqs.listener"


def call(address: str, action: str, repeats: int = 1, **fields: object) -> None:
    headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        for _ in range(repeats):
            connection.request("POST", "/", json.dumps(fields).encode(), headers)
            response = connection.getresponse()
            answer = response.read()
            if response.status != http.client.OK:
                raise RuntimeError(f"{action}: status {response.status}: {answer!r}")
