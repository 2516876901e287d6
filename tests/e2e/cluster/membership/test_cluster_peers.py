"""Peers that cannot be reached, and certificates that expire.

It has mount and network namespaces of its own, if it can make them.
"""
import ctypes
import os
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import time

from nodes import Node, Program, expect, free_ports, settle, until
from observe import await_line, default_log_level, log_lines, metric
from testbed import GOBLIN, WORK, isolate, skip

program, work = Program(GOBLIN), WORK
ISOLATED = isolate('-mn')
ports = free_ports()


def create(name, count, **options):
    return [default_log_level(Node(program, i, f'{work}/{name}-{i}').configure(ports, **options))
            for i in range(1, count + 1)]


def members_of(nodes):
    return [f'--member={node.id}={node.at("peer-listen")}' for node in nodes]


def finish(nodes):
    for node in nodes:
        node.end(signal.SIGTERM)
        shutil.rmtree(node.dir)


def unreachable(node):
    return f' warning .*cannot reach node {node.id} at {node.at("peer-listen")}: '


def test_causes_are_logged():
    first, late, foreign, mute = nodes = create('plain', 4)
    for node in (first, late):
        node.init(*members_of(nodes))
    foreign.init('--name=other', *members_of(nodes))
    foreign.start()
    until('the other cluster', foreign.status)
    with socket.create_server(('127.0.0.1', mute.ports['peer-listen'])):
        first.start()
        await_line(first, unreachable(late) + 'Connection refused')
        await_line(first, unreachable(foreign) + '.*another cluster')
        await_line(first, unreachable(mute) + 'Connection timed out')
    expect(len(log_lines(first, unreachable(late))), 1)  # of some thirty attempts
    late.start()
    await_line(first, f'node 2 at {late.at("peer-listen")} is reachable again')
    until('their status', lambda: first.status() and late.status())  # they dial before they serve
    expect(metric(first, 'goblin_cluster_peer_certificate_expiry_seconds'), 0)
    expect(metric(first, 'goblin_server_certificate_expiry_seconds'), 0)
    finish([first, late, foreign])


def send_frame(connection, body):
    xxh3 = ctypes.CDLL('libxxhash.so.0').XXH3_64bits
    xxh3.argtypes, xxh3.restype = (ctypes.c_char_p, ctypes.c_size_t), ctypes.c_uint64
    connection.sendall(struct.pack('<IQ', len(body), xxh3(body, len(body))) + body)


def greet_in_format(connection, version, node_id):
    """Answers a node's greeting as a member of its cluster, and returns what the node sends next."""
    connection.settimeout(60)
    with connection.makefile('rb') as stream:
        length, _ = struct.unpack('<IQ', stream.read(12))
        theirs = stream.read(length)
        greeting = theirs[:8] + bytes([version]) + theirs[9:22] + struct.pack('<Q', node_id)
        send_frame(connection, greeting if version == 1 else greeting + theirs[30:])
        return stream.read(1)


def test_releases_before_0_7_are_refused():
    remedy = 'it runs a release before 0.7; upgrade the cluster to 0.7 first, or stop all nodes for the upgrade'
    for version in (5, 1):
        new, old = nodes = create(f'format-{version}', 2)
        new.init(*members_of(nodes))
        with socket.create_server(('127.0.0.1', old.ports['peer-listen'])) as listener:
            listener.settimeout(60)
            new.start()
            with listener.accept()[0] as dialled:
                expect(greet_in_format(dialled, version, old.id), b'')
        await_line(new, unreachable(old) + remedy)
        with socket.create_connection(('127.0.0.1', new.ports['peer-listen'])) as incoming:
            expect(greet_in_format(incoming, version, old.id), b'')
        await_line(new, 'no connection with .*: ' + remedy)
        until('its status', new.status)
        finish([new])


def openssl(*words):
    return subprocess.run(['openssl', *map(str, words)], cwd=work, check=True, capture_output=True,
                          text=True).stdout


def new_key(name):
    return ('req', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes', '-subj',
            f'/CN={name}', '-keyout', f'{name}.key')


def end_of(name):
    text = openssl('x509', '-in', f'{name}.pem', '-noout', '-enddate')
    return ssl.cert_time_to_seconds(text.strip().split('=')[1])


def issue(name, authority, days, host='127.0.0.1'):
    """With 0 days it ends in the second in which it is made."""
    with open(f'{work}/names', 'w', encoding='ascii') as file:
        file.write(f'subjectAltName=IP:{host}\n')
    openssl(*new_key(name), '-out', 'request')
    openssl('x509', '-req', '-in', 'request', '-CA', f'{authority}.pem', '-CAkey',
            f'{authority}.key', '-days', days, '-extfile', 'names', '-out', f'{name}.pem')
    return {'peer_cert': f'{work}/{name}.pem', 'peer_key': f'{work}/{name}.key',
            'peer_ca': f'{work}/ca.pem'}


def test_certificates():
    for name in ('ca', 'other-ca'):
        openssl(*new_key(name), '-x509', '-days', 30, '-out', f'{name}.pem')
    files = [issue('good', 'ca', 3), issue('old', 'ca', 0), issue('foreign', 'other-ca', 3),
             issue('misnamed', 'ca', 3, '127.0.0.9')]
    issue('serving', 'ca', 5)
    until('the end of a certificate', lambda: time.time() > end_of('old') + 1.1)
    files[0]['certificate'] = f'{work}/serving.pem:{work}/serving.key'
    good, old, foreign, misnamed = nodes = [
        default_log_level(Node(program, i, f'{work}/tls-{i}').configure(
            ports, *(['https'] if i == 1 else []), **tls)) for i, tls in enumerate(files, 1)]
    for node in nodes:
        node.init(*members_of(nodes))
    for node in reversed(nodes):
        node.start()
        until('the node', node.status)
    await_line(good, unreachable(old) + 'its certificate.* has expired')
    await_line(good, unreachable(foreign) + 'it has a foreign certificate')
    await_line(good, unreachable(misnamed) + 'its certificate does not name')
    await_line(old, "this node's certificate.* has expired")
    await_line(foreign, "this node's certificate for a foreign one")

    def exported():
        return [metric(good, f'goblin_{name}_certificate_expiry_seconds')
                for name in ('cluster_peer', 'cluster_peer_ca', 'server')]
    expect(exported(), [end_of('good'), end_of('ca'), end_of('serving')])
    issue('good', 'ca', 7)
    issue('serving', 'ca', 9)
    issue('old', 'ca', 7)
    openssl(*new_key('short-ca'), '-x509', '-days', 11, '-out', 'short-ca.pem')
    with open(f'{work}/ca.pem', 'a', encoding='ascii') as bundle:
        bundle.write(openssl('x509', '-in', 'short-ca.pem'))
    for node in (good, old):
        node.send(signal.SIGHUP)
    renewed = [end_of('good'), end_of('short-ca'), end_of('serving')]
    until('the new ends', lambda: exported() == renewed)
    await_line(good, 'node 2 at .* is reachable again')
    finish(nodes)


def mount_file(path, text):
    own = f'{work}/{os.path.basename(path)}'
    with open(own, 'w', encoding='ascii') as file:
        file.write(text)
    subprocess.run(['mount', '--bind', own, path], check=True)


def dead_names():
    """Each look-up of a dead name takes longer than the test's patience."""
    mount_file('/etc/nsswitch.conf', 'hosts: files dns\n')
    mount_file('/etc/hosts', '127.0.0.1 alive.test\n')
    mount_file('/etc/resolv.conf', 'nameserver 127.0.0.1\noptions timeout:30 attempts:5\n')
    nodes = create('named', 3)
    members = [*members_of(nodes[:2]), f'--member=3=alive.test:{nodes[2].ports["peer-listen"]}',
               '--member=4=gone-4.test:5254', '--member=5=gone-5.test:5254']
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(('127.0.0.1', 53))
        for node in nodes:
            node.init(*members)
            node.start()
        leader = settle(nodes)
        await_line(leader, 'elected leader')
        for number in (4, 5):
            await_line(leader, f'cannot reach node {number} at gone-{number}.test:5254: unknown name')
        finish(nodes[1:])
        await_line(nodes[0], r'cannot reach node 3 at alive.test:\d+ \(127.0.0.1\): Connection refused')
        finish(nodes[:1])


def test_dead_names():
    if not ISOLATED:
        skip('no namespaces')
    dead_names()
