"""count.py MODE PASSWORD PORT...: raises eight counters in turn, and prints each acknowledged value."""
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
