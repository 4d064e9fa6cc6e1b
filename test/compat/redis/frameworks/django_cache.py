"""Django's cache and sessions through django-redis."""
import sys

import django
from django.conf import settings


def backend(url):
    return {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url}


first, second = sys.argv[1:3]
settings.configure(
    SECRET_KEY="test",
    SESSION_CACHE_ALIAS="sessions",
    CACHES={
        "default": backend(f"{first}/1"),
        "other": backend(f"{second}/1"),
        "sessions": backend(f"{first}/0"),
    },
)
django.setup()

from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache, caches

other = caches["other"]
session = SessionStore()
session["user"] = 7
session.save()

values = {f"user:{n}": {"id": n} for n in range(300)}
cache.set_many(values, 600)
assert other.get_many(values) == values
assert 0 < other.ttl("user:0") <= 600
assert not other.add("user:0", 1)
assert cache.get_or_set("count", 1) == 1
assert other.incr("count", 2) == 3
assert cache.touch("count", None) and other.ttl("count") is None

lock = cache.lock("lock", timeout=600)
assert lock.acquire(blocking=False)
assert not other.lock("lock").acquire(blocking=False)
lock.release()

cache.delete_many(list(values)[:100])
assert len(other.keys("user:*")) == 200
assert other.delete_pattern("user:*") == 200
assert cache.get_many(values) == {}

cache.clear()
assert other.get("count") is None
assert SessionStore(session.session_key)["user"] == 7
