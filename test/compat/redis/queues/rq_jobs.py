"""The jobs, which `rq worker` loads. As a program, it sends them and checks the results."""
import os
import time

from redis import Redis
from rq import Queue, Retry, get_current_job
from rq.results import Result


def double(number):
    return 2 * number


def flaky():
    if get_current_job().retries_left > 0:
        raise ValueError("not yet")
    return "done"


def failing():
    raise ValueError("broken")


def ended(job, status):
    while job.get_status() != status or job.latest_result() is None:
        time.sleep(0.02)
    return job.latest_result()


if __name__ == "__main__":
    connection = Redis.from_url(os.environ["REDIS_URL"])
    queue = Queue("rq", connection=connection)
    first = queue.enqueue("rq_jobs.double", 21)
    second = queue.enqueue("rq_jobs.double", 4, depends_on=first)
    assert [ended(job, "finished").return_value for job in (first, second)] == [42, 8]
    assert ended(queue.enqueue("rq_jobs.flaky", retry=Retry(max=2)), "finished").return_value == "done"

    failed = queue.enqueue("rq_jobs.failing")
    assert "broken" in ended(failed, "failed").exc_string
    # Each job has a stream of its results.
    assert connection.type(Result.get_key(failed.id)) == b"stream"
    failed.requeue()
    while len(failed.results()) < 2:
        time.sleep(0.02)
