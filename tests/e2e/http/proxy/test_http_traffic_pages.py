"""Tests the HTTP proxy (--proxy) under random traffic, while it caches large objects in pages of
128 KiB.

A page is a part of an object that is cached by itself. traffic.py runs dozens of concurrent
clients, and checks that each response is one that the origin server could have given to that
request. GOBLIN_SEED picks the requests, and GOBLIN_ROUNDS sets the length of the run.
"""
from traffic import check_traffic


def test_traffic():
    check_traffic("128K")
