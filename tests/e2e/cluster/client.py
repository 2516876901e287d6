"""Runs client_test.c and the client's example against real nodes: client.py GOBLIN SCRATCH BIN"""
import subprocess
import sys

from nodes import PATIENCE_S, Program, expect
from setups import dev_cluster, secure_node

program, work, binaries = Program(sys.argv[1]), sys.argv[2], sys.argv[3]
with dev_cluster(program, work) as nodes, secure_node(program, work) as secure:
    for count in (1, 2):
        expect(subprocess.check_output([f'{binaries}/cluster_client_example', nodes[1].at('grpc')],
                                       text=True, timeout=PATIENCE_S), f'counter: {count}\n')
    pids = [str(node.pid) for node in sorted(nodes, key=lambda node: node.id)]
    subprocess.run([f'{binaries}/cluster_client_test', nodes[1].at('grpc'), secure.at('grpc'), *pids],
                   cwd=work, check=True, timeout=3 * PATIENCE_S)
