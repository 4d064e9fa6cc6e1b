"""dogpile.cache with its distributed lock."""
import sys

from dogpile.cache import make_region
from dogpile.cache.api import NO_VALUE


def region(url, **arguments):
    return make_region().configure("dogpile.cache.redis", arguments={"url": url, **arguments})


first = region(sys.argv[1], redis_expiration_time=600, distributed_lock=True)
second = region(sys.argv[2])
assert first.get_or_create("page", lambda: 1) == 1
assert second.get_or_create("page", lambda: 2) == 1

# With an expiry it sends a transaction, and without one MSET.
values = {f"user:{n}": n for n in range(100)}
for writer, reader in [(first, second), (second, first)]:
    writer.set_multi(values)
    assert reader.get_multi(list(values)) == list(values.values())
    writer.delete_multi(list(values))
    assert reader.get("user:0") is NO_VALUE
