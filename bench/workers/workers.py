"""Runs share consumers with default settings: workers.py BOOTSTRAP QUEUE WORKERS WORK_MS.

Each finished job prints its worker, its offset and the Unix time in milliseconds."""

import os
import sys
import threading
import time
import traceback

from confluent_kafka import KafkaException, ShareConsumer


def work(bootstrap: str, queue: str, worker: int, work_ms: int) -> None:
    consumer = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": queue})
    consumer.subscribe([queue])
    while True:
        for record in consumer.poll(1.0):
            if record.error():
                raise KafkaException(record.error())
            time.sleep(work_ms / 1000)
            # A single write keeps the lines of the threads apart.
            os.write(sys.stdout.fileno(), f"{worker} {record.offset()} {time.time_ns() // 1_000_000}\n".encode())


def fail(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    bootstrap, queue, workers, work_ms = sys.argv[1:]
    threading.excepthook = fail
    for worker in range(int(workers)):
        threading.Thread(target=work, args=(bootstrap, queue, worker, int(work_ms))).start()


if __name__ == "__main__":
    main()
