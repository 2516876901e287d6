"""Helpers for Redis tests on a cluster whose leader never changes. test_cluster_redis.py explains the terms."""
import contextlib
import time

from nodes import until
from observe import metric
from resp import Client, expect


def connect(node):
    return Client(node.ports['redis'])


def commits_so_far(leader):
    """A node publishes its metrics a moment after it replies. So this waits for newer ones, which a
    read makes visible by the count of its confirmations."""
    seen = metric(leader, 'goblin_cluster_read_rounds_total')

    def has_published():
        leader.request('GET', '/absent')
        return metric(leader, 'goblin_cluster_read_rounds_total') > seen
    until('current metrics', has_published)
    return metric(leader, 'goblin_cluster_proposed_requests_total')


def commits_of(leader, work):
    before = commits_so_far(leader)
    work()
    return commits_so_far(leader) - before


def hidden_keys(leader):
    return metric(leader, 'goblin_cluster_keys') - connect(leader)('DBSIZE')


def in_one_round(leader, *sent):
    """Sends pairs of a client and its commands while a script delays the round."""
    blocker = connect(leader)
    blocker.send(['EVAL', 'for i = 1, 3e7 do end', 0])
    for client, commands in sent:
        time.sleep(0.03)
        client.send(*commands)
    expect(blocker.read(), None)
    return [[client.read() for _ in commands] for client, commands in sent]


@contextlib.contextmanager
def emptied(cluster):
    """Removes all keys, and gives the leader and one follower."""
    leader, follower, _ = cluster
    with contextlib.closing(connect(leader)) as client:
        expect(client('FLUSHALL'), 'OK')
    until('the sweep, whose commits a test would count', lambda: hidden_keys(leader) == 0)
    yield leader, follower
