"""One scenario of prefetch.mjs: prints what a Celery worker does with its pool. As a program it starts the worker, which imports this module."""
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from celery import Celery, bootsteps

if __name__ == "__main__":
    os.environ.update(HOME_NODE=sys.argv[1], PREFIX=sys.argv[3], SCENARIO=sys.argv[4])
FOLDER = os.environ["JOBS_FOLDER"]
CONNECTED = Path(FOLDER, os.environ["PREFIX"] + "connected")
QUEUE = os.environ["PREFIX"] + "tasks"
# How long a count may take to reach its aim, and how long it is watched afterwards.
PATIENCE_SECONDS, WATCH_SECONDS = 20, 1.5

app = Celery("celery_pool", broker="amqp://" + os.environ["HOME_NODE"])
app.conf.update(task_default_queue=QUEUE, control_exchange=os.environ["PREFIX"] + "control", task_acks_late=True)
# RabbitMQ refuses to declare a worker's control queue again while its former node is down.
app.conf.worker_enable_remote_control = not os.environ["SCENARIO"].startswith("reconnects")


class Connected(bootsteps.StartStopStep):
    requires = ("celery.worker.consumer.tasks:Tasks",)

    def start(self, consumer):
        CONNECTED.touch()


app.steps["consumer"].add(Connected)


@app.task(name="job")
def job(folder):
    """Leaves a file for its process, and runs until the folder has the file `gate`."""
    Path(folder, f"running-{os.getpid()}").touch()
    while not Path(folder, "gate").exists():
        time.sleep(0.1)


@app.task(name="early_job", acks_late=False)
def early_job(folder):
    job(folder)


def wait_for(condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)
    return condition()


def ready():
    with app.connection() as connection:
        return connection.default_channel.queue_declare(QUEUE, passive=True).message_count


class Burst:
    def __init__(self, jobs, task=job, **options):
        self.folder = Path(tempfile.mkdtemp(dir=FOLDER))
        for _ in range(jobs):
            task.apply_async((str(self.folder),), **options)

    def running(self):
        return len(list(self.folder.glob("running-*")))

    def at_once(self, aim):
        wait_for(lambda: self.running() >= aim, PATIENCE_SECONDS)
        time.sleep(WATCH_SECONDS)
        return self.running()

    def finish(self):
        (self.folder / "gate").touch()
        assert wait_for(lambda: self.running() > 0 and ready() == 0)
        time.sleep(0.5)


def command(send, *arguments):
    assert wait_for(lambda: app.control.ping(timeout=2, limit=1))
    [reply] = send(*arguments, reply=True, timeout=60, limit=1)
    assert "ok" in reply["worker@test"], reply
    # The worker sends its new prefetch at the next turn of its loop.
    assert app.control.ping(timeout=30, limit=1)
    time.sleep(WATCH_SECONDS)


def disturb():
    CONNECTED.unlink()
    print("busy", flush=True)
    sys.stdin.readline()
    assert wait_for(CONNECTED.exists)
    time.sleep(WATCH_SECONDS)


def scheduled():
    Burst(6, countdown=3600)
    return Burst(8).at_once(4)


def reconnects_with_backlog():
    burst = Burst(24)
    assert burst.at_once(4) == 4
    disturb()
    burst.finish()
    return Burst(8).at_once(4)


def reconnects_to_light_traffic():
    """The running jobs were acknowledged early, so none returns. The worker restores its prefetch while it holds at most one job."""
    burst = Burst(4, task=early_job)
    assert burst.at_once(4) == 4
    disturb()
    burst.finish()
    for _ in range(5):
        Burst(1).finish()
        time.sleep(1)
    return Burst(8).at_once(4)


def grows():
    command(app.control.pool_grow, 3)
    return Burst(8).at_once(4)


def shrinks():
    """Counts the jobs that other workers could take."""
    # Celery fails to remove several processes in one step.
    for _ in range(3):
        command(app.control.pool_shrink, 1)
    assert Burst(8).at_once(1) == 1
    return ready()


def autoscales():
    return Burst(8).at_once(4)


def autoscales_higher():
    command(app.control.autoscale, 4, 1)
    return Burst(8).at_once(4)


SCENARIOS = {
    scheduled: "--concurrency 4 --prefetch-multiplier 1",
    reconnects_with_backlog: "--concurrency 4 --prefetch-multiplier 2",
    reconnects_to_light_traffic: "--concurrency 4 --prefetch-multiplier 2",
    grows: "--concurrency 1 --prefetch-multiplier 1",
    shrinks: "--concurrency 4 --prefetch-multiplier 1",
    autoscales: "--autoscale 4,1 --prefetch-multiplier 1",
    autoscales_higher: "--autoscale 1,1 --prefetch-multiplier 1",
}

if __name__ == "__main__":
    scenario = globals()[sys.argv[4]]
    # RabbitMQ keeps a classic queue on the node that declares it.
    with app.connection() as connection:
        app.amqp.queues[QUEUE](connection.default_channel).declare()
    brokers = ";".join("amqp://" + each for each in sys.argv[2].split(","))
    flags = [*SCENARIOS[scenario].split(), "--hostname", "worker@test", "--without-mingle", "--without-gossip"]
    # prefetch.mjs ends the worker, with this program's process group.
    subprocess.Popen([sys.executable, "-B", "-m", "celery", "-A", "celery_pool", "-b", brokers, "worker", *flags], stdout=sys.stderr)
    assert wait_for(CONNECTED.exists)
    print(scenario(), flush=True)
