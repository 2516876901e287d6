"""goblin watch and goblin lock against real nodes: shell.py GOBLIN SCRATCH BIN"""
import json
import os
import signal
import subprocess
import sys

from nodes import PATIENCE_S, Program, expect
from setups import TOKENS, dev_cluster, secure_node


def start(*words):
    return subprocess.Popen([program.path, *words], stdout=subprocess.PIPE, text=True)


def holder(*options):
    """A holder, and a grandchild that has left the session and ignores SIGTERM."""
    process = start('lock', *server, *options, '--', 'sh', '-c',
                    'setsid sh -c \'trap "" TERM; echo $$; exec sleep 200\' & wait')
    return process, f'/proc/{int(process.stdout.readline())}'


program, work = Program(sys.argv[1]), sys.argv[2]
program.refuses(2, '--server is required', 'watch', 'k')
program.refuses(2, 'whole number', 'lock', '--ttl', '1500ms', 'k', 'true')
with dev_cluster(program, work) as nodes:
    server = ('--server', nodes[1].at('http'))
    subprocess.run([f'{sys.argv[3]}/cluster_ranges_test', nodes[1].at('grpc')], check=True,
                   timeout=PATIENCE_S)
    nodes[1].put('k', b'\xff')
    watch = start('watch', *server, '--json', 'k')
    expect(json.loads(watch.stdout.readline())['value_hex'], 'ff')
    expect(json.loads(watch.stdout.readline())['event'], 'synced')
    nodes[1].request('DELETE', '/k')
    expect(json.loads(watch.stdout.readline())['event'], 'delete')
    watch.stdout.close()
    expect(watch.wait(PATIENCE_S), 0)

    program.refuses(127, 'No such file', 'lock', *server, 'a', '--', f'{work}/absent')
    first, child = holder('a')
    program.refuses(1, 'is taken', 'lock', *server, '--wait', '0', 'a', 'true')
    first.terminate()
    expect((first.wait(PATIENCE_S), os.path.exists(child)), (128 + signal.SIGTERM, False))
    for number, code in ((signal.SIGKILL, -signal.SIGKILL), (signal.SIGSTOP, 3)):
        first, child = holder('--ttl', '2s', 'a')
        first.send_signal(number)
        program.run('lock', *server, 'a', '--', 'test', '!', '-e', child)
        first.send_signal(signal.SIGCONT)
        expect(first.wait(PATIENCE_S), code)
with secure_node(program, work) as node:
    with open(f'{work}/token', 'w', encoding='utf-8') as file:
        file.write(TOKENS['write'])
    for trust in ('--insecure', f'--ca-file={work}/ca.pem'):
        words = ('lock', '--grpc', node.at('grpc'), trust, '--cert-file', f'{work}/node.pem',
                 '--key-file', f'{work}/node.key', 'a', 'true')
        program.refuses(3, '--token-file', *words)
        program.run(*words, '--token-file', f'{work}/token')
