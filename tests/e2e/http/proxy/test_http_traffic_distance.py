"""The traffic of traffic.py with pages, at a round trip of 20 ms; GOBLIN_SEED and GOBLIN_ROUNDS vary it."""
from links import Links, far
from traffic import check_traffic


def test_traffic():
    Links()
    check_traffic("128K", far(20))
