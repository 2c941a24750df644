"""The proxy in front of a fake broker, which records the order in which requests arrive."""

import contextlib
import random
import socket
import socketserver
import struct
import threading
from types import SimpleNamespace

import pytest

from harness import batches, schema
from harness.waiting import eventually
from harness.wire import Closed, Wire
from proxy import Action, Proxy, Tampering
from proxy.requests import FIRST_TV2, parse

ADD, PRODUCE, END = "AddPartitionsToTxn", "Produce", "EndTxn"
TV1_VERSIONS = {ADD: 0, PRODUCE: 10, END: 1, "AddOffsetsToTxn": 0, "TxnOffsetCommit": 3, "InitProducerId": 4}


def body_of(api, epoch):
    if api == PRODUCE:
        records = batches.batch([b"value"], producer=(7, epoch, 0))
        return {"TransactionalId": "id", "TopicData": [{"Name": "topic", "PartitionData": [{"Records": records}]}]}
    prefix = "V3AndBelow" if api == ADD else ""
    return {f"{prefix}TransactionalId": "id", f"{prefix}ProducerId": 7, f"{prefix}ProducerEpoch": epoch}


class FakeBroker(socketserver.StreamRequestHandler):
    """Responds with the correlation id alone. The correlation id of a request is its number in the test."""

    def handle(self):
        while size := self.rfile.read(4):
            correlation_id = self.rfile.read(int.from_bytes(size, "big"))[4:8]
            number = int.from_bytes(correlation_id, "big")
            if number in self.server.stalled:
                self.server.stalled[number].wait()
            self.server.arrived.append(number)
            self.wfile.write(struct.pack(">i", 4) + correlation_id)


class Scene:
    """A client, the proxy and the fake broker."""

    def __init__(self, broker, protects_tv1):
        listener = socket.create_server(("127.0.0.1", 0))
        self.broker, self.address = broker, f"127.0.0.1:{listener.getsockname()[1]}"
        self.proxy = Proxy({listener: broker.server_address}, SimpleNamespace(note=lambda *_, **__: None), None, protects_tv1)

    def tamper(self, action, api):
        self.proxy.tampering = Tampering([action], random.Random(1), {api: 1})

    def send(self, number, api, epoch=0, versions=TV1_VERSIONS):
        """Sends a request on a new connection and returns the connection."""
        wire, frame = Wire(self.address), schema.encode_request(schema.key_of(api), versions[api], body_of(api, epoch), number)
        wire.send_raw(struct.pack(">i", len(frame)) + frame)
        return wire

    def call(self, number, api, action=Action.FORWARD, **options):
        """Returns whether the client receives a response."""
        if action:
            self.tamper(action, api)
        with self.send(number, api, **options) as wire, contextlib.suppress(Closed):
            return int.from_bytes(wire.read_frame(), "big") == number
        return False

    def has_received(self, *numbers):
        """Waits for as many requests as expected, and compares their order."""
        eventually(lambda: len(self.broker.arrived) >= len(numbers))
        return self.broker.arrived == list(numbers) and not self.proxy.errors


@pytest.fixture
def broker():
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), FakeBroker) as server:
        server.daemon_threads, server.arrived, server.stalled = True, [], {}
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def scene(broker):
    return Scene(broker, protects_tv1=True)


@pytest.mark.parametrize("api", FIRST_TV2)
def test_each_transactional_api_is_recognized(api):
    request = parse(schema.encode_request(schema.key_of(api), TV1_VERSIONS[api], body_of(api, 3), 1))
    assert (request.api, request.transactional_id, request.producer, request.is_tv1) == (api, "id", (7, 3), True)


def test_other_requests_are_not_recognized():
    assert parse(schema.encode_request(schema.key_of("Metadata"), 9, {}, 1)) is None
    assert parse(schema.encode_request(schema.key_of(PRODUCE), 9, {"TransactionalId": None}, 1)) is None


@pytest.mark.parametrize(
    ("action", "is_answered", "arrived"),
    [(Action.FORWARD, True, [1]), (Action.DROP_REQUEST, False, []), (Action.DROP_RESPONSE, False, [1]), (Action.REPEAT, True, [1, 1])],
)
def test_a_request_is_forwarded_dropped_or_repeated(scene, action, is_answered, arrived):
    assert scene.call(1, PRODUCE, action) == is_answered
    scene.call(2, END)
    assert scene.has_received(*arrived, 2)


@pytest.mark.parametrize(("action", "first"), [(Action.HOLD, []), (Action.REPEAT_LATE, [1])])
def test_a_held_tv2_request_arrives_inside_the_next_transaction(scene, action, first):
    scene.call(1, END, action, versions=FIRST_TV2)
    scene.call(2, END, versions=FIRST_TV2)
    scene.call(3, PRODUCE, epoch=1, versions=FIRST_TV2)
    assert scene.has_received(*first, 2, 3, 1)


@pytest.mark.parametrize(("protects_tv1", "order"), [(True, [2, 1, 3, 4]), (False, [2, 3, 4, 1])])
@pytest.mark.parametrize("api", [END, PRODUCE, "TxnOffsetCommit"])
def test_a_held_tv1_request_arrives_between_transactions_unless_that_is_lifted(broker, api, protects_tv1, order):
    scene = Scene(broker, protects_tv1)
    scene.call(1, api, Action.HOLD)
    for number, later in enumerate([END, ADD, PRODUCE], 2):
        scene.call(number, later)
    assert scene.has_received(*order)


def test_a_held_tv1_request_arrives_inside_a_transaction_of_a_newer_epoch(scene):
    scene.call(1, END, Action.HOLD)
    scene.call(2, ADD, epoch=1)
    scene.call(3, PRODUCE, epoch=1)
    assert scene.has_received(2, 3, 1)


def test_a_held_tv1_request_cannot_reopen_its_transaction(scene):
    scene.call(1, ADD, Action.HOLD)
    scene.call(2, ADD)
    scene.call(3, END)
    assert scene.has_received(2, 1, 3)


def test_the_next_tv1_transaction_waits_for_a_request_that_the_client_abandoned(scene, broker):
    broker.stalled[1] = threading.Event()
    with scene.send(1, END):
        eventually(lambda: any(epoch.unanswered for epoch in list(scene.proxy.ordering.epochs.values())))
    with scene.send(2, ADD) as wire:
        assert not wire.is_closed_within(0.1)
        broker.stalled[1].set()
        assert scene.has_received(1, 2)


def test_blocking_drops_the_retries_of_one_transaction(scene):
    assert not scene.call(1, PRODUCE, Action.HOLD_AND_BLOCK)
    scene.proxy.tampering.shares = {}
    assert not scene.call(2, PRODUCE, action=None)
    assert scene.call(3, PRODUCE, action=None, epoch=1)
    assert scene.has_received(3, 1)


def test_healing_delivers_the_held_requests(scene):
    scene.call(1, "InitProducerId", Action.HOLD)
    scene.proxy.heal()
    assert scene.has_received(1)
