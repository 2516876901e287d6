"""Tests range reads and watches on a cluster node that has little memory and is full.

The function `limits` in test_coordination.py does the work. It writes keys with a TTL until the
node refuses more, and a range read must still return them all. A watch, which streams the changes
under a key prefix, must be refused if it covers too many keys with a TTL. Smaller watches must
still work.
"""
from nodes import Program
from test_coordination import limits
from testbed import GOBLIN, WORK


def test_limits():
    limits(Program(GOBLIN), WORK)
