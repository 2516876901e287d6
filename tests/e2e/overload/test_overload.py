"""Mixes of slow, idle, large and silent clients and origins in a small cgroup, drawn from GOBLIN_SEED."""
from overload import run_rounds


def test_seeded_rounds():
    run_rounds()
