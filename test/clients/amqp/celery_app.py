"""A Celery worker and its caller. As a program it starts the worker, which imports this module, and calls it."""
import os
import subprocess
import sys
import tempfile
import time
from itertools import count
from pathlib import Path

from celery import Celery
from celery.exceptions import TimeoutError

if __name__ == "__main__":
    os.environ.update(ADDRESSES=sys.argv[1], PREFIX=sys.argv[2])
PREFIX = os.environ["PREFIX"]

app = Celery("celery_app", broker=[f"amqp://{each}" for each in os.environ["ADDRESSES"].split(",")], backend="rpc://")
app.conf.update(
    task_default_queue=PREFIX + "tasks",
    control_exchange=PREFIX + "control",
    task_acks_late=True,
    worker_prefetch_multiplier=1,
    broker_transport_options={"confirm_publish": True},
)


@app.task
def add(a, b):
    return a + b


@app.task(bind=True, max_retries=3)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.2)
    return self.request.retries


@app.task
def relay(begun, gate, done):
    """Runs until the file `gate` exists."""
    Path(begun).touch()
    wait_for(Path(gate).exists)
    Path(done).touch()


def wait_for(condition):
    while not condition():
        time.sleep(0.1)


def carry_on(folder):
    """See failover.mjs. The running task and the scheduled one report through files, since rpc:// results end with a connection."""
    for round in count():
        begun, gate, done, later = (Path(folder, f"{name}-{round}") for name in ["begun", "gate", "done", "later"])
        relay.apply_async((str(gate) + "-passed", str(gate), str(later)), countdown=5, ignore_result=True)
        relay.apply_async((str(begun), str(gate), str(done)), ignore_result=True)
        wait_for(lambda: begun.exists() or Path(str(gate) + "-passed").exists())
        print("busy", flush=True)
        killed = sys.stdin.readline()
        gate.touch()
        if not killed:
            return
        wait_for(lambda: done.exists() and later.exists())
        assert add.delay(round, 1).get(timeout=120) == round + 1
        wait_for(lambda: app.control.ping(timeout=5, limit=1))
        print("the running and the scheduled task finished, and a new task and a ping were answered", flush=True)


def call():
    print("task:", add.delay(2, 3).get(timeout=120))
    print("retries:", flaky.delay().get(timeout=60))
    start = time.monotonic()
    print("countdown:", add.apply_async((1, 1), countdown=1).get(timeout=60), time.monotonic() - start >= 1)
    # The worker holds scheduled tasks unacknowledged, and must raise its prefetch of 1 to get any other.
    scheduled = [add.apply_async((0, 0), countdown=3600) for _ in range(3)]
    try:
        print("task behind scheduled ones:", add.delay(4, 4).get(timeout=15))
    except TimeoutError:
        print("task behind scheduled ones: stalled")
    print("ping:", app.control.ping(timeout=60, limit=1))
    print("scheduled:", [len(tasks) > 0 for tasks in app.control.inspect(timeout=60, limit=1).scheduled().values()])
    print("revoke:", len(app.control.revoke(scheduled[0].id, reply=True, timeout=60, limit=1)))


if __name__ == "__main__":
    flags = ["--pool", "threads", "--concurrency", "1", "--hostname", "worker@test", "--task-events"]
    worker = subprocess.Popen([sys.executable, "-B", "-m", "celery", "-A", "celery_app", "worker", *flags], stdout=sys.stderr)
    try:
        if "--failover" in sys.argv:
            with tempfile.TemporaryDirectory() as folder:
                carry_on(folder)
        else:
            call()
            app.control.shutdown()
            print("remote shutdown:", worker.wait(60))
    finally:
        worker.kill()
