"""Stops a server in the middle of a crowd that has every behaviour of the overload tests.

The drain timeout passes at once, so requests of all kinds outlive their connections. The server must
end with status 0. A development build also asserts that they have returned their memory.
"""
import contextlib
import time

from clients import Memcached, Redis
from container import Container
from launch import scratch
from overload import Deployment, Proxy, S3Cache, command, forwarded_upload
from test_overload_redis import RedisServer

CLIENTS_EACH = 6
MEMCACHED_COMMANDS = [b"append large 0 0 1\r\nx\r\n" * 5, b"stats conns\r\n" * 500, b"lru_crawler metadump all\r\n" * 20]
REDIS_COMMANDS = [b"APPEND large x\r\n" * 5, b"CLIENT LIST\r\n" * 500, b"KEYS *\r\n" * 500]


def behaviours_of(site, protocol):
    found = list(dict.fromkeys(site.behaviours(protocol)))
    if isinstance(protocol, Memcached):
        return found + [command(line) for line in MEMCACHED_COMMANDS]
    if isinstance(protocol, Redis):
        return found + [command(line) for line in REDIS_COMMANDS]
    return found + [forwarded_upload]


def stop_amid_a_crowd(kind):
    for steps in 1, 3, 10:
        with contextlib.ExitStack() as stack:
            directory = stack.enter_context(scratch("overload"))
            site = kind(stack, directory, stack.enter_context(contextlib.closing(Container(128))))
            site.start(*site.options(), "--threads", "2", "--drain-timeout", "1ms")
            site.store_objects()
            crowd = [stack.enter_context(contextlib.closing(behaviour(site, protocol, number)))
                     for protocol in site.protocols() for behaviour in behaviours_of(site, protocol)
                     for number in range(CLIENTS_EACH)]
            for _ in range(steps):
                for client in crowd:
                    client.step()
                time.sleep(0.01)
            site.process.stop()


def test_a_store():
    stop_amid_a_crowd(Deployment)


def test_a_proxy():
    stop_amid_a_crowd(Proxy)


def test_an_s3_cache():
    stop_amid_a_crowd(S3Cache)


def test_redis():
    stop_amid_a_crowd(RedisServer)
