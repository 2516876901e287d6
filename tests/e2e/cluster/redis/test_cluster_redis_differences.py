"""The sessions of differ.py, at a leader. GOBLIN_SEED is the first seed, GOBLIN_DIFFER_SEEDS their number."""
import differ
from nodes import Program
from setups import lone_node
from testbed import GOBLIN, WORK


def test_a_leader_replies_as_the_peer_does():
    peer, seeds = differ.need_peer(), differ.chosen_seeds(6)
    with lone_node(Program(GOBLIN), WORK, size='1G') as node, differ.start_peer(peer, WORK) as port:
        failures = differ.run_seeds((node.ports['redis'], port), seeds, peer, adapt=differ.without_inner_flushes)
    assert not failures, f'{failures} of {len(seeds)} seeds from {seeds.start} differ'
