"""Tests that an overloaded server stays within its memory, and keeps serving hits and health
checks.

overload.py does the work. Each of its rounds starts a server in a small memory cgroup, and loads it
with a random mix of slow, idle, large and silent clients and origin servers. GOBLIN_SEED decides
the mixes, and GOBLIN_ROUNDS their number.
"""
from overload import run_rounds


def test_seeded_rounds():
    run_rounds()
