"""A topic of orders in JSON, and searches that each match one of them."""

import json
import random
from collections.abc import Callable

from confluent_kafka import Producer

from harness.brokers import Ottla

from .scenarios import make_topic, wait_leaders

TOPIC, PARTITIONS, RECORD_BYTES = "orders", 6, 1000
TEMPLATES = 1009
WORDS = ("blue", "cable", "cotton", "delivery", "door", "gift", "invoice", "lamp", "large", "parcel", "please", "steel")
# Only the wanted order has so many attempts, but the digit occurs in every order.
WANTED_ATTEMPTS = 7


def key(number: int) -> str:
    return f"order-{number:08}"


def _token(number: int) -> str:
    """An odd factor maps different numbers to different tokens."""
    return f"{number * 0x9E3779B97F4A7C15 % 2**64:016x}"


def queries(wanted: int) -> dict[str, str]:
    return {
        "key": f"key={key(wanted)}",
        "header": f"header.trace-id={_token(wanted)}",
        "field": f"value.payment.reference=INV-{_token(wanted)}",
        "text": f"inv-{_token(wanted)}",
        "digit": f"value.payment.attempts={WANTED_ATTEMPTS}",
    }


def _template(rng: random.Random) -> str:
    """An order with placeholders for its key, its token and its attempts."""

    def words(count: int) -> str:
        return " ".join(rng.choices(WORDS, k=count)).capitalize()

    order = {
        "id": "%s",
        "created": f"2026-07-{rng.randint(1, 31):02}T{rng.randrange(24):02}:{rng.randrange(60):02}:00Z",
        "status": rng.choice(["created", "paid", "shipped"]),
        "customer": {"id": rng.randrange(10**6), "email": f"{rng.getrandbits(40):x}@example.com", "verified": True},
        "address": {"street": words(2), "city": rng.choice(["Prague", "Zürich", "São Paulo"]), "floor": None},
        "items": [
            {"sku": f"{rng.getrandbits(32):X}", "name": words(3), "quantity": 1, "price": rng.randrange(10**4) / 100}
            for _ in range(6)
        ],
        "payment": {"method": "card", "currency": "EUR", "reference": "INV-%s", "attempts": "%d"},
        "note": "",
    }
    text = json.dumps(order, ensure_ascii=False, separators=(",", ":")).replace('"%d"', "%d")
    missing = RECORD_BYTES - len((text % (key(0), _token(0), 1)).encode())
    assert missing >= 0, text
    return text.replace('"note":""', f'"note":"{words(missing)[:missing]}"')


def fill(
    broker: Ottla, count: int, wanted: int, topic: str = TOPIC, encode: Callable[[list[bytes]], list[bytes]] = list
) -> None:
    """`encode` converts a few orders from JSON. All others are copies with another key and token of the same length."""
    make_topic(broker, topic, PARTITIONS)
    templates = [_template(random.Random(seed)) for seed in range(TEMPLATES)]
    drafts = [(template, 1) for template in templates] + [(templates[wanted % TEMPLATES], WANTED_ATTEMPTS)]
    *samples, of_wanted = encode([(template % (key(1), _token(1), attempts)).encode() for template, attempts in drafts])
    sample_key, sample_token = key(1).encode(), _token(1).encode()
    producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 20, "batch.size": 128 << 10})
    for number in range(count):
        name, token = key(number), _token(number)
        sample = of_wanted if number == wanted else samples[number % TEMPLATES]
        value = sample.replace(sample_key, name.encode()).replace(sample_token, token.encode())
        producer.produce(topic, value, name, number % PARTITIONS, headers=[("source", "web"), ("trace-id", token)])
        if number % 50_000 == 0:
            producer.flush(60)
    producer.flush(60)
    with broker.wire() as wire:
        stored = sum(wait_leaders(wire, topic, PARTITIONS).values())
    assert stored == count, f"{stored} of {count} orders were stored"
