"""Tests the HTTP proxy (--proxy) under random traffic, with its clients and its origin server 20 ms
away.

Links() creates a private network, in which the address far(20) has that round trip. The proxy
caches large objects in parts of 128 KiB, called pages. traffic.py runs dozens of concurrent
clients, and checks that each response is one that the origin could have given to that request.
GOBLIN_SEED picks the requests, and GOBLIN_ROUNDS sets the length of the run.
"""
from links import Links, far
from traffic import check_traffic


def test_traffic():
    Links()
    check_traffic("128K", far(20))
