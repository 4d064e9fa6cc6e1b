"""Keeps copying one key to another, through the node that Sentinel names."""
import os
import time

import redis

login = {"password": os.environ["REDIS_PASSWORD"]}
sentinels = [("127.0.0.1", int(port)) for port in os.environ["SENTINEL_PORTS"].split(",")]
client = redis.Sentinel(sentinels, sentinel_kwargs=login).master_for("orlop", db=2, **login)
while True:
    try:
        client.set("redis-py", client.get("ioredis") or "")
    except redis.RedisError as error:
        print(repr(error), flush=True)
    time.sleep(0.1)
