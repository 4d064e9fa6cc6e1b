"""redis-py's default pipeline, which is a transaction, on keys without hash tags."""
import sys

import redis

first, second = (redis.Redis.from_url(url, decode_responses=True) for url in sys.argv[1:3])

pipeline = first.pipeline()
pipeline.set("name", "Ada").incr("visits").rpush("log", "in").hset("user", "id", 7).get("name")
assert pipeline.execute() == [True, 1, 1, 1, "Ada"]


def transfer(guarded):
    visits = int(guarded.get("visits"))
    guarded.multi()
    guarded.set("total", visits).delete("visits")


assert second.transaction(transfer, "visits", "total") == [True, 1]
