"""Default usage that spans hash slots: an RQ worker that blocks on several queues, and redis-py's pipeline()."""

import subprocess
import sys

import rq
from harness.wait import wait_until

import jobs

QUEUES = ("high", "default", "low")


def test_an_rq_worker_process_serves_several_queues(client, url):
    worker = subprocess.Popen([sys.executable, "-m", "rq.cli", "worker", "--url", url, *QUEUES])
    try:
        wait_until(lambda: [one.get_state() for one in rq.Worker.all(connection=client)] == ["idle"], "it is idle")
        enqueued = [rq.Queue(name, connection=client).enqueue(jobs.multiply, name, 2) for name in QUEUES]
        wait_until(lambda: all(job.is_finished for job in enqueued), "the jobs have finished")
        assert [job.return_value() for job in enqueued] == [name * 2 for name in QUEUES]
        worker.terminate()
        # RQ waits for its subscriber thread, which redis-py can leave asleep for 60 s after the unsubscription.
        assert worker.wait(120) == 0
    finally:
        worker.kill()
        worker.wait()


def test_the_default_pipeline_is_one_transaction(client):
    pipeline = client.pipeline()
    for number in range(50):
        pipeline.set(f"key:{number}", number)
    assert pipeline.dbsize().execute() == [True] * 50 + [50]
