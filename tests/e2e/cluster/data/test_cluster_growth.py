"""Resizing nodes, and the quota that follows."""
import contextlib
import os
import shutil
import signal
import subprocess
import time

from nodes import (PATIENCE_S, Node, Program, expect, free_ports, is_temporary, leader_and_term,
                   settle, until)
from testbed import GOBLIN, WORK

USAGE, FAULT = 2, 3
program, work = Program(GOBLIN), WORK
ports = free_ports()


def found(name, count, **options):
    nodes = [Node(program, i + 1, f'{work}/{name}-{i + 1}').configure(ports, **options) for i in range(count)]
    members = [f'--member={node.id}={node.at("peer-listen")}' for node in nodes]
    for node in nodes:
        node.init(*members, '--size', '128M', '--memory', '64M')
        node.start()
    settle(nodes)
    return nodes, members


def quota(node):
    status = node.status()
    return status['quota_keys'], status['quota_bytes']


def resize(node, *options):
    node.end(signal.SIGTERM)
    program.run('cluster', 'resize', node.dir, *options)
    node.start()


def quota_once_all_have_reported(nodes):
    def attempt():
        leader, term = leader_and_term(nodes)
        if leader.status()['verdict'] != 'healthy':
            return None
        leader.put('probe', b'')  # behind any entry that the reports have caused
        return leader_and_term(nodes) == (leader, term) and quota(leader)
    return until('all reports, and then a write in the same term', attempt)


def set_briefly(node):
    """Returns whether the write was served."""
    with node.memcache() as client:
        response = client.ask(b'set brief 0 1 1\r\nx')
    assert response == b'STORED' or is_temporary(response), response
    return response == b'STORED'


def a_rolling_resize_raises_the_quota():
    nodes, _ = found('rolling', 3)  # they run with twice the memory that was recorded
    keys, size = quota_once_all_have_reported(nodes)
    longest = nodes[0].status()['max_value_bytes']
    values = {f'key-{i}': os.urandom(i * 9000) for i in range(20)}
    for key, value in values.items():
        nodes[0].put(key, value)
    before = nodes[0].read_all(values)
    program.refuses(FAULT, 'stop its node first', 'cluster', 'resize', nodes[0].dir, '--size', '256M')
    for node in nodes:
        expect(quota_once_all_have_reported(nodes), (keys, size))
        # The key expires while the node is stopped or starting.
        until('a write', lambda node=node: set_briefly(node))
        node.end(signal.SIGTERM)
        time.sleep(1.1 if node is nodes[0] else 0)
        program.run('cluster', 'resize', node.dir, '--size', '256M')
        node.start()
    for node in nodes:
        until('more bytes', lambda node=node: quota(node)[1] > size)
        expect(quota(node)[0], keys)
        expect(node.read_all(values), before)
        expect(node.status()['counters']['copies'], 0)
    assert nodes[0].status()['max_value_bytes'] > longest
    nodes[0].put('long', b'l' * nodes[0].status()['max_value_bytes'])
    for node in nodes:
        resize(node, '--size', '256M', '--memory', '128M')
        settle(nodes)
    until('more keys', lambda: all(quota(node)[0] > keys for node in nodes))
    return nodes


def sizes_below_the_quota_are_refused(nodes):
    node, grown = nodes[0], quota(nodes[0])
    node.end(signal.SIGKILL)
    words = ('cluster', 'resize', node.dir)
    program.refuses(USAGE, 'this --size holds only', *words, '--size', '128M')
    program.refuses(USAGE, 'this --memory holds only', *words, '--size', '256M', '--memory', '64M')
    program.refuses(USAGE, '--size is required', *words)
    program.refuses(USAGE, 'between 128 MiB', *words, '--size', '1M')
    program.refuses(FAULT, 'holds no node', 'cluster', 'resize', work, '--size', '256M')
    program.refuses(USAGE, 'keeps its old size', *words, '--size', '1000T')
    program.run(*words, '--size', '384M')
    shutil.rmtree(f'{node.dir}/data')
    program.run(*words, '--size', '256M')  # down to the quota, and without data
    node.start()
    expect(quota_once_all_have_reported(nodes), grown)
    expect(len(node.read_all(['key-7', 'long'])), 2)


def a_new_member_must_hold_the_raised_quota(nodes):
    new = Node(program, 4, f'{work}/new').configure(ports)
    new.init('--join', nodes[0].status()['cluster'], '--size', '128M')
    new.start()
    program.insist('cluster', 'add', f'4={new.at("peer-listen")}', '--server', nodes[0].at('http'))
    assert new.process.wait(PATIENCE_S) != 0
    with open(new.dir + '.log', encoding='utf-8') as log:
        assert 'goblin cluster resize' in log.read()
    program.run('cluster', 'resize', new.dir, '--size', '256M')
    new.start()
    settle([*nodes, new])
    expect(quota(new), quota(nodes[0]))
    for node in (*nodes, new):
        node.end(signal.SIGTERM)


def test_a_killed_resize_loses_nothing():
    (node,), members = found('killed', 1)
    values = {f'key-{i}': os.urandom(100000) for i in range(60)}
    for key, value in values.items():
        node.put(key, value)
    before = node.read_all(values)
    mark = f'{node.dir}/size.resizing'
    for step in range(12):
        node.end(signal.SIGKILL)
        words = ('cluster', 'resize', node.dir, '--size', f'{384 + 16 * step}M')
        with subprocess.Popen([program.path, *words], stdout=subprocess.DEVNULL) as process:
            while process.poll() is None and not os.path.exists(mark):
                pass
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(0.002 * 1.9 ** step)
            process.kill()
        if os.path.exists(mark):
            print(f'  step {step} was interrupted', flush=True)
            program.refuses(FAULT, f'goblin cluster resize {node.dir} --size', 'serve', '--config', node.dir + '.ini')
            if step % 2:
                node.init('--if-absent', *members)
            program.run(*words)
        node.start()
        expect(node.read_all(values), before)
    node.end(signal.SIGTERM)


def test_a_directory_of_the_last_release_counts_once_it_is_resized():
    (node,), members = found('old', 1)
    keys, size = quota(node)
    node.end(signal.SIGTERM)
    with open(f'{node.dir}/size', 'w', encoding='utf-8') as file:
        file.write(f'{128 << 20}\n')
    node.init('--if-absent', *members)
    program.refuses(FAULT, 'holds node 1', 'cluster', 'init', node.dir, '--if-absent', '--id', 1,
                    '--member', '1=127.0.0.1:1')
    assert 'give --memory' in program.run('cluster', 'resize', node.dir, '--size', '256M')
    node.start()
    until('more bytes', lambda: quota(node)[1] > size)
    expect(quota(node)[0], keys)
    node.end(signal.SIGTERM)


def test_the_quota_follows_the_sizes():
    cluster = a_rolling_resize_raises_the_quota()
    sizes_below_the_quota_are_refused(cluster)
    a_new_member_must_hold_the_raised_quota(cluster)
