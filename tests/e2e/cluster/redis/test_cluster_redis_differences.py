"""Tests that a cluster's leader gives the same replies as a real Redis or Valkey, the peer.

differ.py sends the same random commands to both servers, and compares the replies. The cluster has
a single node. Flushes within MULTI and scripts are left out, because a cluster refuses them. Each
seed gives one sequence of commands. GOBLIN_SEED is the first seed, and GOBLIN_DIFFER_SEEDS their
number.
"""
import differ
from nodes import Program
from setups import lone_node
from testbed import GOBLIN, WORK


def test_a_leader_replies_as_the_peer_does():
    peer, seeds = differ.need_peer(), differ.chosen_seeds(6)
    with lone_node(Program(GOBLIN), WORK, size='1G') as node, differ.start_peer(peer, WORK) as port:
        failures = differ.run_seeds((node.ports['redis'], port), seeds, peer, adapt=differ.without_inner_flushes)
    assert not failures, f'{failures} of {len(seeds)} seeds from {seeds.start} differ'
