"""The tasks, which `celery worker` loads. As a program, it sends them and checks the results."""
import os
import time

from celery import Celery, chord

url = os.environ["REDIS_URL"]
app = Celery("celery_tasks", broker=url, backend=url)


@app.task
def double(number):
    return 2 * number


@app.task
def total(numbers):
    return sum(numbers)


@app.task
def now():
    return time.time()


@app.task(bind=True)
def flaky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.1)
    return task.request.retries


@app.task
def failing():
    raise ValueError("broken")


if __name__ == "__main__":
    # The worker waits for both queues, at four priorities each, with one BRPOP.
    doubled = [double.apply_async([n], queue=["celery", "mail"][n % 2]) for n in range(20)]
    assert [result.get() for result in doubled] == [2 * n for n in range(20)]

    due = time.time() + 0.5
    assert now.apply_async(countdown=0.5).get() >= due
    assert flaky.delay().get() == 2
    assert chord(double.s(n) for n in range(5))(total.s()).get() == 20

    failed = failing.delay()
    assert repr(failed.get(propagate=False)) == "ValueError('broken')"
    assert app.AsyncResult(failed.id).state == "FAILURE"

    # Remote control uses pub/sub. The worker returns this task to its queue when it stops.
    now.apply_async(countdown=3600, queue="mail")
    while [len(it) for it in app.control.inspect(timeout=120, limit=1).scheduled().values()] != [1]:
        time.sleep(0.05)
