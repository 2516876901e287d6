"""A full node of the least memory: ranges work, and a watch of too many TTLs is refused."""
from nodes import Program
from test_coordination import limits
from testbed import GOBLIN, WORK


def test_limits():
    limits(Program(GOBLIN), WORK)
