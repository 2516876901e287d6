"""Tests that large writes over slow links between a cluster's nodes cause no election.

A follower starts an election if it hears nothing from the leader for the election timeout. Here one
value of 4 MB occupies a link for longer than that. The test sends such a value to the leader, and
then to both followers, which forward it. The leader and its term must stay the same.

By default, the timeout is longer and the links are slower by the factor SCALE, so that a stall of a
busy machine causes no election either. GOBLIN_TIME_BOUNDS=1 uses the default timeout and 20 Mbit/s.
"""
import concurrent.futures
import os
import signal

from network import Link, Network
from nodes import Node, Program, expect, free_ports, leader_and_term
from testbed import GOBLIN, WORK

SCALE = 1 if os.environ.get('GOBLIN_TIME_BOUNDS') == '1' else 2.5
VALUE = os.urandom(4000000)


def put_at_once(nodes):
    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(lambda node: node.request('PUT', f'/value-{node.id}', VALUE)[0], nodes))


def test_large_writes_cause_no_election():
    program, ports = Program(GOBLIN), free_ports()
    nodes = [Node(program, i, f'{WORK}/node-{i}').configure(ports, election_timeout=f'{int(1000 * SCALE)}ms')
             for i in range(1, 4)]
    network = Network(nodes)
    for node in nodes:
        node.init(*(f'--member={i}={at}' for i, at in network.addresses.items()))
        node.start()
    leader, term = leader_and_term(nodes)
    followers = [node for node in nodes if node is not leader]
    for what, writers in ('the leader', [leader]), ('both followers', followers):
        network.slow_down(nodes, Link(bytes_per_s=2500000 / SCALE))
        statuses = put_at_once(writers)
        print(f'writes at {what}: {statuses}', flush=True)
        # A scaled link may outlast the timeout of a request.
        assert set(statuses) <= ({201, 204} if SCALE == 1 else {201, 204, 503})
        network.heal()
        expect(leader_and_term(nodes), (leader, term))
    for node in nodes:
        node.end(signal.SIGTERM)
