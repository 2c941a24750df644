"""`ottla group describe` tells a coordinator that fails from one that does not know Ottla's query."""

import json

import pytest
from test_health import CLUSTER_ADMIN

from harness import brokers
from harness.source_proxy import SourceProxy, framed
from harness.tools import run
from harness.wire import call_private

pytestmark = pytest.mark.ottla_only("Ottla's own command")

UNKNOWN_SERVER_ERROR = -1
NOT_COORDINATOR = 16
INVALID_REQUEST = 42


def ottla(address, *arguments, **options):
    return run([brokers.Ottla.binary(), *arguments, "-b", address], **options)


def leave_one_record(address):
    ottla(address, "topic", "create", "t", "--partitions", "1")
    ottla(address, "produce", "t", "x")
    ottla(address, "group", "reset-offsets", "readers", "-t", "t", "--to-offset", "0", "--execute")


def describe_after(source, code):
    """Describes the group while its first query for the progress fails. Also returns the number of queries."""
    queries = []

    def fail_first(exchange):
        if exchange.key != CLUSTER_ADMIN or b'"progress"' not in exchange.request_frame:
            return None
        queries.append(exchange)
        failure = json.dumps({"failed": {"code": code, "message": "planted"}}).encode()
        return framed(exchange.response_frame[:4] + failure) if len(queries) == 1 else None

    with SourceProxy(source) as proxy:
        proxy.fault = fail_first
        address = proxy.settings["bootstrap.servers"]
        status, text = ottla(address, "group", "describe", "readers", "-o", "json", check=False)
    return status, text, len(queries)


@pytest.mark.own_security("the proxy speaks plaintext")
def test_a_failed_query_is_repeated_or_reported_and_only_an_unknown_one_is_left_out(start_source):
    source = start_source()
    leave_one_record(source.bootstrap)
    status, text, queries = describe_after(source, NOT_COORDINATOR)
    assert (status, json.loads(text)["lag"], queries) == (0, 1, 2)
    status, text, queries = describe_after(source, INVALID_REQUEST)
    assert (status, json.loads(text)["lag"], queries) == (0, 1, 1)
    status, text, queries = describe_after(source, UNKNOWN_SERVER_ERROR)
    assert status == 1 and "the progress of group readers" in text, text


def test_only_the_coordinator_reports_the_progress(start_source):
    cluster = start_source(size=2)
    leave_one_record(cluster.bootstrap)
    codes = set()
    for broker in cluster.brokers.values():
        with broker.wire() as wire:
            response = call_private(wire, CLUSTER_ADMIN, {"describe_activity": {"progress": {"group": "readers"}}})
        codes.add(response["failed"]["code"] if "failed" in response else None)
    assert codes == {None, NOT_COORDINATOR}


@pytest.mark.own_security("Kafka has its own listeners")
def test_the_lag_of_a_group_in_kafka(start_source):
    kafka = start_source("4")
    leave_one_record(kafka.bootstrap)
    assert json.loads(ottla(kafka.bootstrap, "group", "describe", "readers", "-o", "json"))["lag"] == 1
    for command in ("group list", "group describe readers --members", "cluster info"):
        ottla(kafka.bootstrap, *command.split())
    assert " ok " in ottla(kafka.bootstrap, "cluster", "dirs")


@pytest.mark.own_security("the proxy speaks plaintext")
def test_a_command_fails_with_the_reason_if_a_broker_does_not_report(start_source):
    def fail_reports(exchange):
        if exchange.key != CLUSTER_ADMIN or b'"describe_broker"' not in exchange.request_frame:
            return None
        failure = json.dumps({"failed": {"code": UNKNOWN_SERVER_ERROR, "message": "planted"}}).encode()
        return framed(exchange.response_frame[:4] + failure)

    source = start_source()
    leave_one_record(source.bootstrap)
    parts = {"group list": "readers", "group describe readers --members": "Empty", "cluster dirs": "unknown"}
    with SourceProxy(source) as proxy:
        proxy.fault = fail_reports
        for command, part in parts.items():
            status, text = ottla(proxy.settings["bootstrap.servers"], *command.split(), check=False)
            assert status == 1 and part in text and "planted" in text, text
