"""A backup and its restore keep the rules of real stores."""

import json
import re
import time
from pathlib import Path

import minio
import pytest
from minio.credentials import StaticProvider

from harness import partitions as at
from harness.backups import BACKED_UP, lose, restore, upload
from harness.buckets import ACCESS_KEY, SECRET_KEY, S3Bucket, write_credentials
from harness.tiers import MARKS

pytestmark = MARKS

MANUAL = Path(__file__).parents[2] / "docs/operate/tiered-storage.md"


def assert_survives_its_loss(start_tiered, settings):
    old = start_tiered(settings | BACKED_UP)
    old.create("t", 1, 1)
    at.write(old, "t", "ab")
    upload(old)
    lose(old)
    new = start_tiered(settings | BACKED_UP)
    restore(new)
    at.write(new, "t", "c")
    upload(new)
    assert new.values("t") == ["a", "b", "c"]
    new.run("cluster verify-backup")


def test_the_policy_of_the_manual_is_enough_for_a_bucket_with_object_lock(start_tiered, s3_server, tmp_path):
    bucket = S3Bucket(s3_server, "my-bucket")
    s3_server.client.make_bucket(bucket_name=bucket.name, object_lock=True)
    policy = json.loads(re.search(r"```json(.*?)```", MANUAL.read_text(), re.DOTALL)[1])
    root = StaticProvider(ACCESS_KEY, SECRET_KEY)
    admin = minio.MinioAdmin(endpoint=s3_server.address, credentials=root, secure=False)
    admin.add_service_account(access_key="limited", secret_key="limited-secret-key", policy=policy)
    key = {"AWS_ACCESS_KEY_ID": "limited", "AWS_SECRET_ACCESS_KEY": "limited-secret-key"}
    limited = {
        "ottla.tier.url": "s3://my-bucket/ottla",
        "ottla.tier.credentials.dir": write_credentials(tmp_path / "key", key),
    }
    assert_survives_its_loss(start_tiered, bucket.settings() | limited)


def without_checksum(request, *_):
    return request.command == "PUT" and "x-amz-checksum-sha256" not in request.headers and (400, "InvalidRequest")


def written_too_soon(request, _, written):
    if request.command != "PUT":
        return None
    earlier, written[request.path] = written.get(request.path, 0), time.monotonic()
    return written[request.path] < earlier + 1 and (429, "SlowDown")


def first_write_conflicts(request, _, written):
    if request.command != "PUT" or "/objects/" not in request.path or request.path in written:
        return None
    written[request.path] = True
    return 409, "ConditionalRequestConflict"


def absence_is_hidden(request, bucket, _):
    name = request.path.removeprefix(f"/{bucket.name}/")
    return request.command == "GET" and "?" not in name and name not in bucket.names() and (403, "AccessDenied")


@pytest.mark.parametrize("rule", [without_checksum, written_too_soon, first_write_conflicts, absence_is_hidden])
def test_a_store_may_refuse(start_tiered, bucket, proxied, bucket_proxy, rule):
    written = {}
    with bucket_proxy.intercepting(lambda request: rule(request, bucket, written)):
        assert_survives_its_loss(start_tiered, proxied)
