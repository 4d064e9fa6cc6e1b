"""django-cacheops. A third argument is the prefix of its keys."""
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import django
from django.conf import settings

prefix = "".join(sys.argv[3:])
settings.configure(
    INSTALLED_APPS=["cacheops", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    CACHEOPS_REDIS=f"{sys.argv[1]}/1",
    CACHEOPS={"*.*": {"ops": "all", "timeout": 600}},
    **({"CACHEOPS_PREFIX": lambda query: prefix} if prefix else {}),
)
django.setup()

from cacheops import cached_as, invalidate_model
from django.contrib.contenttypes.models import ContentType
from django.db import connection

with connection.schema_editor() as editor:
    editor.create_model(ContentType)


def names():
    return [row.model for row in ContentType.objects.filter(app_label="shop")]


row = ContentType.objects.create(app_label="shop", model="old")
assert names() == ["old"]
row.model = "saved"
row.save()
assert names() == ["saved"]

# An update of a query set does not invalidate, so this shows that the result is cached.
ContentType.objects.update(model="updated")
assert names() == ["saved"]
invalidate_model(ContentType)
assert names() == ["updated"]

# One caller computes the value, and the others wait for it with BRPOPLPUSH.
calls = []


@cached_as(ContentType, lock=True)
def report():
    calls.append(1)
    time.sleep(0.3)
    return "done"


with ThreadPoolExecutor() as pool:
    assert [it.result() for it in [pool.submit(report) for _ in range(3)]] == ["done"] * 3
assert calls == [1]
