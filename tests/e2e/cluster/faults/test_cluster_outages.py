"""Faults that hit all nodes at once."""
import glob
import os
import random
import shutil
import signal

from disks import flip_a_bit
from nodes import UNKNOWN_OUTCOME, Node, Program, expect, free_ports, is_temporary, settle, until
from observe import await_line, metric
from testbed import GOBLIN, WORK

program, work, library = Program(GOBLIN), WORK, os.environ['GOBLIN_FAILING_READS']
ports = free_ports()
SWITCH = f'{work}/reads-fail'
SIZE = 200_000  # more than stays in RAM
values = {f'k{i}': random.Random(i).randbytes(SIZE) for i in range(8)}
nodes = [Node(program, number, f'{work}/node-{number}').configure(ports, 'grpc', io='sync', residency='fixed')
         for number in (1, 2, 3)]


def start(node):
    options = os.environ.get('ASAN_OPTIONS', '') + ':verify_asan_link_order=0'
    node.start(environment={'LD_PRELOAD': library, 'FAILING_READS': SWITCH, 'ASAN_OPTIONS': options})


def get_tail(node, key):
    """Only bytes from the disk, so that an error comes before the response begins."""
    return node.served('GET', '/' + key, headers={'Range': f'bytes={SIZE // 2}-'})[:2]


def expect_values(keys):
    for node in nodes:
        expect({key: value for key, (value, _) in node.read_all(keys).items()}, {key: values[key] for key in keys})


def stop_with_floors():
    """No replay of the journal will write the values again."""
    leader = settle(nodes)
    index = leader.status()['last_index']
    while any(node.status()['floor_index'] < index for node in nodes):
        leader.put('filler', bytes(2 << 20))
        for node in nodes:  # a read waits for the write, so no node falls behind and takes a copy
            node.read_all(['absent'])
    for node in nodes:
        node.end(signal.SIGTERM)


def append(node, key):
    """Returns the first response that is not a temporary error."""
    def attempt():
        with node.memcache() as client:
            line = client.ask(b'append %s 0 0 1\r\nx' % key.encode())
        return not is_temporary(line) and line
    return until('a response to the append', attempt)


def delete(node, key):
    """The key must exist. Only an attempt with an unknown outcome explains a later miss."""
    allowed = {204}

    def attempt():
        status, body, _ = node.request('DELETE', '/' + key)
        if is_temporary(body, [UNKNOWN_OUTCOME]):
            allowed.add(404)
        return not is_temporary(body) and status
    status = until('a response to the delete', attempt)
    assert status in allowed, status


def read_outage():
    """Requests get errors while it lasts. Afterwards all is there, without a repair or a copy."""
    with open(SWITCH, 'wb'):
        pass
    for node in nodes:
        for key in values:
            status, body = get_tail(node, key)
            assert status == 503 and b'failed a read' in body, (status, body[:100])
        line = append(node, 'k0')
        assert line.startswith(b'SERVER_ERROR') and b'failed a read' in line, line
        until('the metrics to show it', lambda n=node: metric(n, 'goblin_reads_failing'))
        expect(node.request('GET', '/readyz')[0], 503)
    os.remove(SWITCH)
    settle(nodes)
    expect_values(values)
    for node in nodes:
        counters = node.status()['counters']
        expect((counters['repairs'], counters['copies']), (0, 0))


def expect_lost(node, key):
    def final_status():
        status = get_tail(node, key)[0]
        return status != 503 and status
    expect(until(f'the end of the repair of {key}', final_status), 500)
    expect(node.served('PUT', '/' + key, b'x', {'If-None-Match': '*'})[0], 412)
    until('readiness', node.is_ready)


def damage_everywhere():
    """k0 and k1 are damaged on every node, k2 on all but the last."""
    stop_with_floors()
    for node in nodes:
        for key in ('k0', 'k1') if node is nodes[-1] else ('k0', 'k1', 'k2'):
            flip_a_bit(glob.glob(f'{node.dir}/data/*'), values[key][SIZE // 2:][:32])
        start(node)
    leader = settle(nodes)
    for node in nodes:
        until('the repair', lambda n=node: get_tail(n, 'k2') == (206, values['k2'][SIZE // 2:]))
        expect_lost(node, 'k0')
        await_line(node, "the value of 'k0' is damaged")
    assert append(leader, 'k0').startswith(b'SERVER_ERROR')
    program.refuses(3, 'damaged', 'watch', '--grpc', leader.at('grpc'), 'k0')
    expect_values(list(values)[2:])


def backup_counts_the_loss():
    done = program.served('cluster', 'backup', f'{work}/backup', '--server', nodes[0].at('http'))
    assert done.returncode == 1 and 'lacks 2 objects' in done.stderr, done
    saved, = glob.glob(f'{work}/backup*')
    program.refuses(1, 'lacks 2 objects', 'restore', saved, f'{work}/restored')
    expect(sorted(program.run('ls', f'{work}/restored').split()), ['filler', *list(values)[2:]])


def copy_keeps_the_damage():
    leader = settle(nodes)
    follower = next(node for node in nodes if node is not leader)
    follower.end(signal.SIGTERM)
    shutil.rmtree(f'{follower.dir}/data')
    for how, copies in ((signal.SIGKILL, 1), (None, 0)):
        start(follower)
        settle(nodes)
        expect_lost(follower, 'k0')
        expect_lost(follower, 'k1')
        expect(metric(follower, 'goblin_cluster_damaged_values'), 2)
        expect(follower.status()['counters']['copies'], copies)
        if how:
            follower.end(how)


def writes_end_the_damage():
    values['k0'] = b'new'
    nodes[0].put('k0', values['k0'])
    delete(nodes[1], 'k1')
    del values['k1']
    expect_values(values)
    for node in nodes:
        expect(node.served('GET', '/k1')[0], 404)
        until('a complete node', lambda n=node: n.status()['complete'])


def test_outages_and_damage():
    members = [f'--member={node.id}={node.at("peer-listen")},{node.at("grpc")}' for node in nodes]
    for node in nodes:
        node.init(*members)
        start(node)
    leader = settle(nodes)
    for key, value in values.items():
        leader.put(key, value)
    stop_with_floors()  # nor is any value left in a write buffer
    for node in nodes:
        start(node)
    settle(nodes)
    for step in (read_outage, damage_everywhere, backup_counts_the_loss, copy_keeps_the_damage,
                 writes_end_the_damage):
        print(step.__name__, flush=True)
        step()
    for node in nodes:
        node.end(signal.SIGTERM)
