"""Sends the jobs in its arguments with Dramatiq, which creates the queues, and then works on them."""

import os
import signal
import sys

import dramatiq
from dramatiq_sqs import SQSBroker

broker = SQSBroker(dead_letter=True, tags={"team": "mail"})
dramatiq.set_broker(broker)
seen = set()


def report(line):
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


@dramatiq.actor(queue_name=os.environ["QUEUE"], max_retries=2, min_backoff=1000, max_backoff=2000)
def work(job):
    fails = job == "poison" or (job == "flaky" and job not in seen)
    seen.add(job)
    if fails:
        report(f"failed {job}")
        raise RuntimeError("the job failed")
    report(f"done {job}")


if __name__ == "__main__":
    for name in sys.argv[1:]:
        work.send(name)
    dramatiq.Worker(broker, worker_threads=2).start()
    signal.pause()
