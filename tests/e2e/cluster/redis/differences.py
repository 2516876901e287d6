"""differences.py GOBLIN WORK PEER FIRST_SEED SEEDS: the sessions of differ.py, at a leader."""
import sys

import differ
from nodes import Program
from setups import lone_node

goblin, work, peer, first, count = sys.argv[1:]
with lone_node(Program(goblin), work, size='1G') as node, differ.start_peer(peer, work) as port:
    failures = differ.run_seeds((node.ports['redis'], port), range(int(first), int(first) + int(count)), peer,
                                adapt=differ.without_inner_flushes)
print(f'{failures} of {count} seeds from {first} differ')
sys.exit(failures > 0)
