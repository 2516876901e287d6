"""Tests the C client library for clusters against real nodes.

The test starts a cluster and a separate, secured node. It runs the library's example program twice,
which increments a counter, and then the C tests of client_test.c. Those get the nodes' addresses
and process ids.

A cluster keeps the responses to a client's writes, so that a retry is not applied twice. These
"stored answers" are objects under a reserved key prefix. The test also checks that users can
neither list such keys nor write them.
"""
import json
import subprocess

from nodes import PATIENCE_S, Program, expect, in_one_term, until
from setups import dev_cluster, secure_node
from testbed import BUILD, GOBLIN, WORK


def stored_answers_are_hidden(node):
    """The example has written one key, and its clients have left stored answers."""
    listed = json.loads(node.served('GET', '/')[1])['objects']
    expect([entry['path'] for entry in listed], ['counter'])
    until('one key in the status', lambda: node.status()['keys'] == 1)
    assert node.status()['stored_answers'] > 0
    with node.memcache() as connection:
        connection.socket.sendall(b'lru_crawler metadump all\r\n')
        expect(connection.file.readline().split()[0], b'key=counter')
        expect(connection.line(), b'END')
        assert b'reserved prefix' in connection.ask(b'set \xffgb/x 0 0 1\r\nx')
    assert b'reserved prefix' in node.request('PUT', '/%FFgb/x', b'x')[1]


def test_the_c_client():
    program, work, binaries = Program(GOBLIN), WORK, f'{BUILD}/tests'
    # Under the thread sanitizer, a node takes longer for the test's 3 MiB value than the usual election
    # timeout, so every attempt would depose the leader.
    with dev_cluster(program, work, election='1500ms') as nodes, secure_node(program, work) as secure:
        for count in (1, 2):
            expect(subprocess.check_output([f'{binaries}/cluster_client_example', nodes[1].at('grpc')],
                                           text=True, timeout=PATIENCE_S), f'counter: {count}\n')
        in_one_term(nodes, lambda _: stored_answers_are_hidden(nodes[1]))
        pids = [str(node.pid) for node in sorted(nodes, key=lambda node: node.id)]
        subprocess.run([f'{binaries}/cluster_client_test', nodes[1].at('grpc'), secure.at('grpc'), *pids],
                       cwd=work, check=True, timeout=3 * PATIENCE_S)
