"""Uses the client in orlop.py:

    ORLOP_TOKEN=... python3 main.py ws://127.0.0.1:7700 [URL...]
"""
import os
import sys

from orlop import Client

cache = Client(sys.argv[1:], token=os.environ.get("ORLOP_TOKEN", ""))
cache.set("user:7", {"name": "Ada"}, ttl_ms=600_000)
print(cache.get("user:7"))
print(cache.incr("visits"))
print(cache.delete("user:7"), cache.get("user:7"))
cache.close()
