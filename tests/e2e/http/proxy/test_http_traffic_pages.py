"""--proxy with pages under the traffic of traffic.py; GOBLIN_SEED and GOBLIN_ROUNDS vary it."""
from traffic import check_traffic


def test_traffic():
    check_traffic("128K")
