"""Django's cache, sessions and locks through django-redis. The argument is the server's port."""
import random
import sys

from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

settings.configure(SECRET_KEY="test", CACHES={
    "default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{sys.argv[1]}/1"}})

page = {"body": random.Random(1).randbytes(3000000)}
assert cache.add("page", page) and not cache.add("page", "other")
assert cache.get("page") == page and 0 < cache.ttl("page") <= 300
assert cache.touch("page", 9000) and cache.ttl("page") > 300
assert cache.persist("page") and cache.ttl("page") is None
cache.set_many({"user:1": 1, "user:2": "two"})
assert cache.incr("user:1", 5) == 6 and cache.decr("user:1") == 5
assert cache.get_many(["user:1", "user:2", "user:3"]) == {"user:1": 5, "user:2": "two"}
assert cache.delete_pattern("user:*") == 2 and cache.keys("*") == ["page"]

session = SessionStore()
session["user"] = "ada"
session.save()
old_key = session.session_key
session.cycle_key()
assert SessionStore(session.session_key)["user"] == "ada" and not session.exists(old_key)
session.flush()
assert cache.keys("*") == ["page"]

with cache.lock("job", timeout=900) as lock:
    assert not cache.lock("job").acquire(blocking=False)
    assert lock.extend(9000) and cache.ttl("job") > 9000
assert cache.lock("job").acquire(blocking=False)

cache.clear()
assert cache.keys("*") == []
print("passed")
