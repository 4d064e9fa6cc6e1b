"""redis-py. With a third argument, its cluster client."""
import sys

import redis

is_cluster = len(sys.argv) > 3
kind = redis.RedisCluster if is_cluster else redis.Redis
first, second = (kind.from_url(url, decode_responses=True) for url in sys.argv[1:3])

values = {f"user:{n}": str(n) for n in range(100)}
(first.mset_nonatomic if is_cluster else first.mset)(values)
assert (second.mget_nonatomic if is_cluster else second.mget)(list(values)) == [*values.values()]
assert set(second.scan_iter("user:*")) == set(values)

# A pipeline of the plain client is a transaction by default. One of plain writes may span slots,
# and so may one of reads.
pipeline = first.pipeline()
for key, value in values.items():
    pipeline.set(key, value).expire(key, 600)
assert pipeline.execute() == [True] * 200
if not is_cluster:
    assert first.pipeline().get("user:1").exists("user:2").execute() == ["1", 1]
pipeline = first.pipeline(transaction=False)
for key in values:
    pipeline.incr(key).expire(key, 600)
assert pipeline.execute() == [reply for n in range(100) for reply in (n + 1, True)]
assert second.delete(*values) == 100

assert first.hset("hash", mapping={"a": 1}) == 1 and second.hgetall("hash") == {"a": "1"}
assert first.zadd("{z}1", {"a": 1.5}) == 1 and first.zunionstore("{z}2", ["{z}1"]) == 1
assert second.zrange("{z}2", 0, -1, withscores=True) == [("a", 1.5)]

lock = first.lock("lock", timeout=600)
assert lock.acquire(blocking=False)
assert not second.lock("lock").acquire(blocking=False)
lock.extend(600)
lock.release()

subscriber = second.pubsub()
subscriber.subscribe("news")
messages = subscriber.listen()
assert next(messages)["type"] == "subscribe"
first.publish("news", "hello")
assert next(messages)["data"] == "hello"

# The cluster client of this version has no transactions.
if not is_cluster:
    with first.pipeline() as guarded:
        guarded.watch("count")
        second.set("count", 1)
        guarded.multi()
        guarded.set("count", 2)
        try:
            guarded.execute()
        except redis.WatchError:
            pass
    assert first.get("count") == "1"
