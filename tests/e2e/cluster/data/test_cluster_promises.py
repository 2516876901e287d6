"""Edits, clocks and forgetful nodes."""
import json
import os
import pathlib
import re
import shutil
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from clocks import preloading
from launch import Server
from nodes import (STEADY, Memcache, Node, Program, expect, free_ports, make_leader, settle,
                   start_steady, until)
from observe import await_line, default_log_level, metric
from resp import Client
from testbed import GOBLIN, WORK

YEAR_S = 365 * 86400
program, work, wrong_clock = Program(GOBLIN), WORK, os.environ['GOBLIN_WRONG_CLOCK']
ports = free_ports()

EDITS = [
    b'incr n 1', b'append n 0 0 1\r\nx', b'set n 7 0 3\r\n100', b'decr n 1', b'get n', b'incr n 901',
    b'get n', b'decr n 5000', b'incr n 18446744073709551615', b'incr n 2', b'prepend n 0 0 1\r\nx',
    b'incr n 1', b'append n 0 0 2\r\nyz', b'get n', b'set n 0 0 0\r\n', b'incr n 1',
    b'set n 0 0 100\r\n' + b'41'.ljust(100), b'incr n 1', b'get n', b'ma m v', b'ma m N0 J5 v t',
    b'ma m MD D2 v', b'ma m C1 v', b'ms j 1 MA\r\na', b'ms j 1 MA N0 F9 s\r\na', b'ms j 1 MP s\r\nb',
    b'ms j 1 MA C1\r\nc', b'mg j v f t',
]


def clock(ahead_s):
    return preloading(wrong_clock, WRONG_CLOCK_S=str(ahead_s))


def found(name, count, election):
    nodes = [default_log_level(Node(program, number, f'{work}/{name}-{number}').configure(
        ports, election_timeout=election)) for number in range(1, count + 1)]
    words = [word for node in nodes for word in ('--member', f'{node.id}={node.at("peer-listen")}')]
    for node in nodes:
        node.init(*words)
    return nodes, words


def transcript(client):
    lines = []
    for command in EDITS:
        client.socket.sendall(command + b'\r\nmn\r\n')
        lines.append((command, list(iter(client.line, b'MN'))))
    return lines


def edits_answer_as_on_one_server(follower):
    port = next(ports)
    with Server.serve(work, '--store', f'{work}/single', '--store-size', '64M', '--memcache', f'127.0.0.1:{port}'):
        with until('the server', lambda: Memcache(port)) as single, follower.memcache() as client:
            for ours, theirs in zip(transcript(client), transcript(single)):
                expect(ours, theirs)
    with follower.memcache() as client:
        version = client.ask(b'ma m c').split()[1]
        expect(client.ask(b'mg m c'), b'HD ' + version)
        assert client.ask(b'ma m c C' + version[1:]) not in (b'EX', b'HD ' + version)


def expiry_ms(node, key):
    listing = json.loads(node.request('GET', f'/?prefix={key}')[1])
    return listing['objects'][0]['expires_ms']


def edits_keep_the_expiry(nodes, leader):
    """Also an append that is too long for the leader to make. The leader reports the times: those
    of a follower shift when it hears from the leader late."""
    def count(node):
        with node.memcache() as client:
            return [int(client.ask(b'incr count 1')) for _ in range(100)]

    with nodes[0].memcache() as client:
        expect(client.ask(b'set count 0 1000 1\r\n0'), b'STORED')
        expect(client.ask(b'set long 0 1000 5000000\r\n' + bytes(5000000)), b'STORED')
        with ThreadPoolExecutor() as pool:
            counts = [pool.submit(count, node) for node in nodes]
            expect(client.ask(b'touch count 2000'), b'TOUCHED')
            before = {key: expiry_ms(leader, key) for key in ('count', 'long')}
            expect(sorted(n for each in counts for n in each.result()), list(range(1, 301)))
    for node in nodes:
        with node.memcache() as client:
            expect(client.ask(b'append count 0 0 1\r\n0'), b'STORED')
            expect(client.ask(b'append long 0 0 1\r\n0'), b'STORED')
            assert 1000 < int(client.ask(b'mg count t')[4:]) <= 2001
    expect({key: expiry_ms(leader, key) for key in before}, before)


def recovery_needs_force(node):
    """Stops the node, and leaves its directory as the only member of another cluster."""
    until('its withdrawal', lambda: node.status()['withdrawn'])
    expect(node.status()['complete'], 0)
    node.end(signal.SIGTERM)
    words = ('cluster', 'recover', node.dir, f'{node.id}={node.at("peer-listen")}', '--yes')
    program.refuses(3, 'created again or started from an old copy', *words)
    program.run(*words, '--force')


def a_rolled_back_node_withdraws(leader, node):
    """Only the leader that got the acknowledgement can notice the loss."""
    node.end(signal.SIGTERM)
    shutil.copytree(node.dir, node.dir + '.old')
    node.start()
    leader.put('later', b'x')
    node.read_all(['later'])
    until('its acknowledgement', lambda: node.is_ready() and metric(
        leader, f'goblin_cluster_peer_lag_entries{{peer="{node.id}"}}') == 0)
    node.end(signal.SIGTERM)
    os.rename(node.dir, node.dir + '.new')
    os.rename(node.dir + '.old', node.dir)
    node.start()
    await_line(node, 'warning.*old copy of its directory.*new id')
    await_line(leader, f'warning.*node {node.id} has lost entries.*new id')
    until('the lag', lambda: metric(leader, f'goblin_cluster_peer_lag_entries{{peer="{node.id}"}}'))
    expect(node.is_ready(), False)
    recovery_needs_force(node)


def a_wiped_node_is_ignored_until_its_directory_is_back(nodes, node, words):
    shutil.rmtree(node.dir)
    node.init(*words)
    node.start()
    await_line(node, 'warning.*created again.*new id')
    for other in set(nodes) - {node}:
        await_line(other, f'warning.*node {node.id} was created again.*new id')
    expect(node.request('GET', '/later')[0], 503)
    recovery_needs_force(node)
    shutil.rmtree(node.dir)
    os.rename(node.dir + '.new', node.dir)
    node.start()
    settle(nodes)


def a_removed_node_is_told(leader, node):
    program.insist('cluster', 'remove', node.id, '--server', leader.at('http'))
    await_line(leader, f'member {node.id} .* was removed')
    await_line(node, 'warning.*this node was removed')
    until('its status', lambda: node.id not in [each['id'] for each in node.status()['members']])
    expect(node.is_ready(), False)
    assert 'takes no part' in program.attempt('cluster', 'status', '--server', node.at('http')).stdout


def a_removed_node_of_an_earlier_cluster_harms_nobody(nodes, words):
    for node in nodes:
        node.end(signal.SIGTERM)
    stray = nodes.pop()
    for node in nodes:
        shutil.rmtree(node.dir)
        node.init(*words)
        node.start()
    leader = settle(nodes)
    program.insist('cluster', 'remove', stray.id, '--server', leader.at('http'))
    for node in nodes:
        await_line(node, f'member {stray.id} .* was removed')
    stray.start()
    await_line(stray, 'was created again')
    time.sleep(2)  # it tells them what it knows once a second
    stray.end(signal.SIGTERM)
    leader.put('alive', b'x')
    for node in nodes:
        expect(node.status()['withdrawn'], 0)
        node.end(signal.SIGTERM)


def a_frozen_peer_is_logged(leader, node):
    node.send(signal.SIGSTOP)
    await_line(leader, f'cannot reach node {node.id} at {node.at("peer-listen")}: .*does not answer')
    node.send(signal.SIGCONT)
    await_line(leader, f'node {node.id} answers again')


def a_corrected_clock_gives_right_times():
    (node,), _ = found('sole', 1, STEADY)
    for ahead_s in (YEAR_S, 0):
        node.start(environment=clock(ahead_s))
        settle([node])
        began_ms = time.time() * 1000
        with node.memcache() as client:
            expect(client.ask(b'set key 0 1000 1\r\nx'), b'STORED')
            assert 800 < int(client.ask(b'mg key t')[4:]) <= 1001
        program.run('cluster', 'backup', f'{work}/backup', '--server', node.at('http'))
        shown_ms = expiry_ms(node, 'key') - ahead_s * 1000
        assert began_ms + 999000 < shown_ms < time.time() * 1000 + 1001000
        node.end(signal.SIGTERM)
    program.run('restore', f'{work}/backup', f'{work}/restored')
    stat = program.run('stat', f'{work}/restored', 'key', '--json')
    assert abs(int(re.search(r'"expires_ms": *(\d+)', stat)[1]) - shown_ms) < 2000, stat


def a_step_of_the_clock_during_a_script_keeps_its_ttl():
    node = Node(program, 1, f'{work}/stepped').configure(ports, 'redis', election_timeout=STEADY)
    node.init('--member', f'1={node.at("peer-listen")}', '--size', '128M')
    step = pathlib.Path(work, 'step')
    node.start(environment={**clock(3600), 'WRONG_CLOCK_FILE': str(step)})
    settle([node])
    redis = Client(node.ports['redis'])
    script = "redis.call('set', KEYS[1], 1, 'ex', 1000) for _ = 1, 2e7 do end"
    began = time.monotonic()
    expect(redis('EVAL', script, 1, 'lock'), None)
    seconds = time.monotonic() - began
    expect(redis('DEL', 'lock'), 1)  # without an expiry, cluster time follows the first step
    for change in step.touch, step.unlink, step.touch:
        (timer := threading.Timer(seconds / 4, change)).start()
        expect(redis('EVAL', script, 1, 'lock'), None)
        timer.join()
        until('the shown TTL', lambda: 800 < redis('TTL', 'lock') <= 1000)
    node.end(signal.SIGTERM)


def test_promises():
    nodes, words = found('node', 3, STEADY)
    start_steady(nodes, lambda node: clock(YEAR_S if node.id == 3 else 0))
    follower = nodes[1]
    edits_answer_as_on_one_server(follower)
    for leader in (nodes[2], nodes[0]):  # with the wrong clock, and with a right one
        make_leader(nodes, leader)
        edits_keep_the_expiry(nodes, leader)
    a_rolled_back_node_withdraws(leader, follower)
    a_wiped_node_is_ignored_until_its_directory_is_back(nodes, follower, words)
    a_removed_node_is_told(leader, follower)
    for node in nodes:
        node.end(signal.SIGTERM)

    nodes, words = found('trial', 3, '1s')  # these steps wait for election timeouts
    for node in nodes:
        node.start()
    leader = settle(nodes)
    a_frozen_peer_is_logged(leader, next(node for node in nodes if node is not leader))
    a_removed_node_of_an_earlier_cluster_harms_nobody(nodes, words)
    a_corrected_clock_gives_right_times()
    a_step_of_the_clock_during_a_script_keeps_its_ttl()
