"""Tests the HTTP proxy (--proxy) under random traffic from dozens of concurrent clients.

traffic.py runs the clients, and checks that each response is one that the origin server could have
given to that request. The page size is "0" here, so the proxy caches objects whole and does not cut
them into pages. GOBLIN_SEED picks the requests, and GOBLIN_ROUNDS sets the length of the run.
"""
from traffic import check_traffic


def test_traffic():
    check_traffic("0")
