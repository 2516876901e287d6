"""What the cluster's command line refuses, and mutual TLS between peers."""
import os
import re
import signal
import subprocess

from nodes import Node, Program, expect, free_ports, settle, until
from testbed import GOBLIN, WORK

USAGE, FAULT = 2, 3
program, work = Program(GOBLIN), WORK
ports = free_ports()


def openssl(*words):
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt',
                    'ec_paramgen_curve:prime256v1', '-nodes', '-days', '2', *words],
                   cwd=work, check=True, capture_output=True)


def certificates():
    openssl('-subj', '/CN=ca', '-keyout', 'ca.key', '-out', 'ca.pem')
    openssl('-subj', '/CN=node', '-keyout', 'node.key', '-out', 'node.pem', '-CA', 'ca.pem',
            '-CAkey', 'ca.key', '-addext', 'subjectAltName=IP:127.0.0.1', '-addext',
            'basicConstraints=CA:FALSE')
    return {'peer_cert': f'{work}/node.pem', 'peer_key': f'{work}/node.key',
            'peer_ca': f'{work}/ca.pem'}


def bad_commands():
    init = ('cluster', 'init', f'{work}/bad')
    program.refuses(USAGE, 'no such subcommand', 'cluster', 'other')
    program.refuses(USAGE, '--id is required', *init, '--member', '1=127.0.0.1:1')
    program.refuses(USAGE, 'or --join', *init, '--id', 1)
    program.refuses(USAGE, 'expected ID=PEER', *init, '--id', 1, '--member', '1=nowhere')
    program.refuses(USAGE, 'hexadecimal', *init, '--id', 1, '--join', 'xyz')
    program.refuses(USAGE, '--server is required', 'cluster', 'status')
    program.refuses(USAGE, 'expected a node id', 'cluster', 'remove', 'x')
    program.refuses(USAGE, '--dir is required', 'cluster', 'dev')
    program.refuses(USAGE, '--grpc needs --cluster', 'serve', '--grpc', '127.0.0.1:0')
    assert not os.path.exists(f'{work}/bad')


def likely_mistakes_get_a_warning():
    path = f'{work}/doubtful'
    done = program.attempt('cluster', 'init', path, '--id', 1, '--size', '128M',
                           '--member', '1=0.0.0.0:1,127.0.0.1:2', '--member', '2=[::1]:3,[::]:4')
    expect(done.returncode, 0)
    expect(re.findall(r'warning: (\S+) is a wildcard', done.stderr), ['0.0.0.0:1', '[::]:4'])
    done = program.attempt('cluster', 'recover', path, '1=127.0.0.1:1', '--yes')
    assert done.returncode == 0 and 'has no keys' in done.stderr, done
    assert 'wildcard' not in done.stderr, done


def bad_options(node):
    check = ('serve', '--config', node.dir + '.ini', '--check-config')
    program.run(*check)
    for option in (('--store', work), ('--store-mode', 'cache'), ('--admit', 'second'),
                   ('--durability', 'none'), ('--origin', 'http://127.0.0.1:1')):
        program.refuses(USAGE, f'{option[0]} cannot be used with --cluster', *check, *option)
    program.refuses(USAGE, 'needs a --certificate', *check, '--grpc-tls', '127.0.0.1:0')
    for address in ('127.0.0.1', '127.0.0.1:70000', '/peers'):
        program.refuses(USAGE, f'--peer-listen {address}: expected HOST:PORT', *check,
                        '--peer-listen', address)


def standalone_is_no_node():
    server = Node(program, 0, f'{work}/standalone')
    server.ports = {'http': next(ports)}
    with open(server.dir + '.ini', 'w', encoding='utf-8') as file:
        file.write(f'store = {server.dir}\nstore-size = 64M\nhttp = {server.at("http")}\n')
    server.start()
    until('the server', server.is_ready)
    program.refuses(FAULT, 'not a cluster node', 'cluster', 'remove', 1, '--server',
                    server.at('http'))
    expect(server.request('GET', '/_cluster/remove')[0], 404)
    server.end(signal.SIGTERM)


def test_options_and_mutual_tls():
    bad_commands()
    likely_mistakes_get_a_warning()
    standalone_is_no_node()
    tls = certificates()
    nodes = [Node(program, i, f'{work}/node-{i}').configure(ports, **tls) for i in (1, 2)]
    members = [f'--member={node.id}={node.at("peer-listen")}' for node in nodes]
    expect(len({node.init(*members).split()[-1] for node in nodes}), 1)
    assert program.attempt('cluster', 'init', nodes[0].dir, '--id', 1, *members).returncode != 0
    bad_options(nodes[0])
    for node in nodes:
        node.start()
    settle(nodes)
    nodes[0].put('key', b'over TLS')
    expect(nodes[1].read_all(['key'])['key'][0], b'over TLS')
    for node in nodes:
        node.end(signal.SIGTERM)
