"""Has Celery and RQ double each number on its input, and prints the results."""
import os
import sys
import time

from kombu.exceptions import OperationalError
from redis import Redis, RedisError
from rq import Queue

from celery_tasks import double
from rq_jobs import ended

queue = Queue("rq", connection=Redis.from_url(os.environ["REDIS_URL"]))


def repeat(call):
    """A command whose outcome is unknown fails, and a producer has to decide what to do."""
    while True:
        try:
            return call()
        except (RedisError, OperationalError) as error:
            print(repr(error), flush=True)
            time.sleep(0.1)


for number in map(int, sys.stdin):
    task = repeat(lambda: double.delay(number))
    job = repeat(lambda: queue.enqueue("rq_jobs.double", number))
    print("Celery:", repeat(task.get), flush=True)
    print("RQ:", repeat(lambda: ended(job, "finished")).return_value, flush=True)
