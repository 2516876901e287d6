"""Tests the metrics of cluster nodes, and the Prometheus alerts that Goblin ships for them.

A node must count the gets of every protocol by their tier, which is the source of the value, such
as RAM, or a miss. Alerts must fire when the cluster's quota of data is nearly used, when one of
three members is lost, and when the majority is lost.

check_firing(before, after, alerts) gives two samples of real metrics to promtool, which evaluates
the alert rules, and requires that the named alerts fire.
"""
import random
import signal

from testbed import GOBLIN, WORK, need_grpc, need_tools

need_tools('promtool')
need_grpc('goblin_kv.proto')

from alerting import check_firing
from nodes import PATIENCE_S, Program, expect, until
from observed import counting, metrics, tiers
from setups import dev_cluster, lone_node
import protocols

program, work = Program(GOBLIN), WORK
protocols.TIMEOUT_S = PATIENCE_S


def test_gets_and_the_quota_are_counted():
    with lone_node(program, work) as node:
        node.put('key', b'value')
        for get in (protocols.by_http, protocols.by_memcached,
                    protocols.Grpc([node], 'client', random.Random(1)).by_grpc):
            with counting(node.ports['http'], 3) as grown:
                for key in 'key', 'key', 'absent':
                    get(node, key, None)
            expect((tiers(grown), grown['hits_total'], grown['misses_total']), ({'ram': 2, 'miss': 1}, 2, 1))
        with node.memcache() as client:
            client.get_all(1000 * ['key'])
        assert node.request('GET', '/?hot')[1].startswith(b'{"hot":[{"key":"key",')

        values = metrics(node.ports['http'])
        check_firing(values, values, [])
        for n in range(int(0.9 * values['cluster_quota_bytes']) >> 19):
            node.put(f'large{n}', bytes(1 << 19))
        values = until('the new usage', lambda: (now := metrics(node.ports['http']))['cluster_keys'] == n + 2 and now)
        check_firing(values, values, ['ClusterQuotaNearlyUsed'])


def leader_without(lost, nodes):
    """The metrics of whichever node leads, once it has noticed the loss."""
    samples = (metrics(each.ports['http']) for each in nodes)
    return next((each for each in samples if each.get(f'cluster_peer_ready{{peer="{lost.id}"}}') == 0), None)


def test_lost_members_raise_alerts():
    with dev_cluster(program, work) as (first, second, third):
        third.end(signal.SIGKILL)
        values = until('the loss of a peer', lambda: leader_without(third, (first, second)))
        check_firing(values, values, ['ClusterPeerUnavailable'], among='ClusterPeer.*')
        first.end(signal.SIGKILL)
        until('the loss of the quorum', lambda: second.status()['leader'] == 0 and not second.is_ready())
        before = metrics(second.ports['http'])
        expect(second.request('PUT', '/key', b'value')[0], 503)
        values = until('the refusal', lambda: ((now := metrics(second.ports['http'])) - before)[
            'cluster_refused_unavailable_total'] and now)
        wanted = ['ClusterNoLeader', 'ClusterNodeNotReady', 'ClusterRequestsFailing']
        check_firing(before, values, wanted, among='|'.join(wanted))
