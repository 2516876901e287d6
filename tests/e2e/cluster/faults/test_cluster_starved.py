"""Garbage collection cannot read, on all nodes."""
import os
import random
import signal

from nodes import Node, Program, free_ports, settle, until
from observe import log_lines
from testbed import GOBLIN, WORK

program, work, library = Program(GOBLIN), WORK, os.environ['GOBLIN_FAILING_READS']
ports = free_ports()
SWITCH = f'{work}/reads-fail'
KEYS = 20
nodes = [Node(program, number, f'{work}/node-{number}').configure(ports, 'grpc', io='sync', residency='fixed')
         for number in (1, 2, 3)]
draw = random.Random(1)
allowed = {}  # for each key, the numbers of the values that it may have


def value(number):
    return number.to_bytes(4, 'big') * 25_000


def has_failed_reads(store):
    return any(log_lines(node, f'/{store}: reads are failing') for node in nodes)


def keep_pace(index, store):
    """Waits until all nodes have this entry, or cannot read. A node that fell behind the journal
    would take a copy. Returns the latest index."""
    def latest():
        indexes = [node.status()['last_index'] for node in nodes]
        return (min(indexes) >= index or has_failed_reads(store)) and max(indexes)
    return until(f'entry {index} at every node', latest)


def write_until_refused(leader, store):
    index = 0
    for i in range(2000):
        if i % 5 == 0:
            index = keep_pace(index, store)
        number = draw.getrandbits(32)
        key = f'k{number if i % 10 == 0 else number % KEYS}'  # every segment keeps a live value
        status = leader.request('PUT', '/' + key, value(number))[0]
        if status in (201, 204):
            allowed[key] = {number}
            continue
        assert status in (503, 504), status
        allowed.setdefault(key, {None}).add(number)
        if has_failed_reads(store):  # otherwise an election has caused the error
            return
    raise AssertionError('the stores never ran out of space')


def get(node, key):
    """Repeats the read until it is answered: a ready node may still be catching up."""
    def attempt():
        response = node.request('GET', '/' + key)
        return response[0] != 503 and response
    return until(f'a read at node {node.id}', attempt)


def starve(store):
    options = os.environ.get('ASAN_OPTIONS', '') + ':verify_asan_link_order=0'
    for node in nodes:
        node.start(environment={'LD_PRELOAD': library, 'FAILING_READS': SWITCH,
                                'FAILING_READS_IN': f'/{store}/', 'ASAN_OPTIONS': options})
    leader = settle(nodes)
    with open(SWITCH, 'wb'):
        pass
    write_until_refused(leader, store)
    os.remove(SWITCH)
    settle(nodes).put('after', b'x')  # no node has ended
    for node in nodes:
        for key, numbers in allowed.items():
            status, body, _ = get(node, key)
            number = int.from_bytes(body[:4], 'big') if status == 200 else None
            assert number in numbers and (status == 404 or body == value(number)), (key, status)
        assert node.status()['counters']['copies'] == 0
    for node in nodes:
        node.end(signal.SIGTERM)


def test_starved_collection():
    members = [f'--member={node.id}={node.at("peer-listen")},{node.at("grpc")}' for node in nodes]
    for each in nodes:
        each.init('--size', '128M', '--memory', '64M', *members)
    for name in ('data', 'journal'):
        print(name, flush=True)
        starve(name)
