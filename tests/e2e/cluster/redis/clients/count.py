"""A client on the library redis-py, which test_cluster_redis_clients.py runs while servers fail or
change.

    count.py MODE PASSWORD PORT...

It increments eight counters in turn until it is killed, and prints each acknowledged value as "KEY
VALUE". After an error it just continues, so the library alone must find the right server again.
With the MODE `sentinel`, the ports are those of Sentinels, which name the master. Otherwise the
first port is a server of a Redis Cluster. The variable CA_FILE turns on TLS.
"""
import itertools
import os
import sys
import time

import redis

mode, password, *ports = sys.argv[1:]
options = {'password': password, 'socket_timeout': 20}
if 'CA_FILE' in os.environ:
    options.update(ssl=True, ssl_ca_certs=os.environ['CA_FILE'])
if mode == 'sentinel':
    sentinel = redis.Sentinel([('127.0.0.1', int(port)) for port in ports], sentinel_kwargs=options, **options)
    client = sentinel.master_for('mymaster')
else:
    client = redis.RedisCluster('127.0.0.1', int(ports[0]), **options)
for key in itertools.cycle(f'redis-py{number}' for number in range(8)):
    try:
        print(key, client.incr(key), flush=True)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        print(error, file=sys.stderr)
    time.sleep(0.02)
