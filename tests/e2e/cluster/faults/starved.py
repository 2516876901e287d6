"""Garbage collection cannot read, on all nodes: starved.py GOBLIN SCRATCH FAILING_READS_LIBRARY"""
import os
import random
import signal
import sys

from nodes import Node, Program, free_ports, settle, until

program, work, library = Program(sys.argv[1]), sys.argv[2], sys.argv[3]
ports = free_ports()
SWITCH = f'{work}/reads-fail'
KEYS = 20
nodes = [Node(program, number, f'{work}/node-{number}').configure(ports, 'grpc', io='sync', residency='fixed')
         for number in (1, 2, 3)]
draw = random.Random(1)
allowed = {}  # for each key, the numbers of the values that it may have


def value(number):
    return number.to_bytes(4, 'big') * 25_000


def write_until_refused(leader):
    for i in range(2000):
        number = draw.getrandbits(32)
        key = f'k{number if i % 10 == 0 else number % KEYS}'  # every segment keeps a live value
        status = leader.request('PUT', '/' + key, value(number))[0]
        if status not in (201, 204):
            assert status in (503, 504), status
            allowed.setdefault(key, {None}).add(number)
            return
        allowed[key] = {number}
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
    write_until_refused(leader)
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


members = [f'--member={node.id}={node.at("peer-listen")},{node.at("grpc")}' for node in nodes]
for each in nodes:
    each.init('--size', '128M', '--memory', '64M', *members)
for name in ('data', 'journal'):
    print(name, flush=True)
    starve(name)
