"""Sends the jobs in its arguments with Celery, which creates the queue, and then works on them."""

import os
import sys
import time
from pathlib import Path

from celery import Celery

app = Celery(broker="sqs://")
app.conf.update(task_default_queue=os.environ["QUEUE"], task_acks_late=True, worker_redirect_stdouts=False)


def report(line):
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


@app.task(name="work", bind=True, autoretry_for=[RuntimeError], max_retries=2, default_retry_delay=1)
def work(task, job):
    if job == "poison" or (job == "flaky" and task.request.retries == 0):
        report(f"failed {job}")
        raise RuntimeError("the job failed")
    if job.startswith("held"):
        report(f"started {job}")
        while not Path("release").exists():
            time.sleep(0.1)
    report(f"done {job}")


if __name__ == "__main__":
    for name in sys.argv[1:]:
        work.delay(name)
    app.worker_main(["--quiet", "worker", "--concurrency", os.environ.get("CONCURRENCY", "2")])
