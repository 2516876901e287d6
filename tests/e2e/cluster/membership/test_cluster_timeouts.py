"""A cluster with leases changes its election timeout while it serves."""
import re
import signal

from nodes import Node, Program, expect, free_ports, make_leader, settle, until
from observe import await_line, log_lines
from testbed import GOBLIN, WORK

program, work, ports = Program(GOBLIN), WORK, free_ports()
nodes = [Node(program, n, f'{work}/{n}').configure(ports, leader_reads='lease') for n in (1, 2, 3)]


def change_timeout(timeout):
    for node in nodes:
        node.end(signal.SIGTERM)
        node.start('--election-timeout', timeout)
        settle(nodes)
        value = f'{timeout} at {node.id}'.encode()
        node.put('key', value)
        expect([each.read_all(['key'])['key'][0] for each in nodes], [value] * 3)
    await_line(nodes[0], 'timeouts differ.*quorum instead of a lease')
    until('equal timeouts', lambda: 'equal again' in log_lines(nodes[0], "members' election")[-1])


def logs_name_the_elected_leaders():
    for node in nodes * 2:
        make_leader(nodes, node)
    for node in nodes:
        for line in await_line(node, 'is the leader of term'):
            leader, term = re.search(r'node (\d) is the leader of term (\d+)', line).groups()
            await_line(nodes[int(leader) - 1], rf'elected leader of term {term}\b')


def test_the_timeout_changes_one_node_at_a_time():
    for founder in nodes:
        founder.init(*(f'--member={each.id}={each.at("peer-listen")}' for each in nodes))
        founder.start()
    settle(nodes)
    change_timeout('2s')
    change_timeout('300ms')
    logs_name_the_elected_leaders()
    for founder in nodes:
        founder.end(signal.SIGTERM)
