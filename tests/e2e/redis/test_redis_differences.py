"""Tests that a single Goblin server gives the same replies as a real Redis or Valkey, the peer.

differ.py sends the same random commands to both servers, and compares the replies. Each seed gives
one sequence of commands, and the seeds are divided among the sets of server options in SERVERS.
GOBLIN_SEED is the first seed, and GOBLIN_DIFFER_SEEDS their number.
"""
from differ import SERVERS, chosen_seeds, need_peer, run_seeds, start_peer
from resp import new_site


def test_goblin_replies_as_the_peer_does():
    peer, seeds, failures = need_peer(), chosen_seeds(36), 0
    for number, options in enumerate(SERVERS):
        with new_site() as site, start_peer(peer, site.directory) as port:
            site.start(*options)
            own = (seed for seed in seeds if seed // 2 % len(SERVERS) == number)
            failures += run_seeds((site.process.ports["redis"], port), own, peer)
    assert not failures, f"{failures} of {len(seeds)} seeds from {seeds.start} differ"
