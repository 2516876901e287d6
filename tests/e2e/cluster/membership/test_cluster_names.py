"""`cluster start` finds its entry and a usable address.

Runs in network and mount namespaces of its own.
"""
import json
import os
import pathlib
import subprocess
import types
import urllib.request

from launch import Server
from nodes import ELECTION, PATIENCE_S, until
from observe import await_line
from testbed import GOBLIN, WORK, isolate, skip

if not isolate('-mn', *'ip link add near type veth peer name far'.split()):
    skip('cannot make namespaces with a veth pair')

goblin, work = GOBLIN, WORK
MOUNT_HOSTS = 'mount --bind "$0" /etc/hosts && exec "$@"'


def start(name, listed, etc_hosts, size='128M', prefix=(), options=('--open=http,grpc',)):
    host = types.SimpleNamespace(id=name, dir=f'{work}/{name}')
    with open(host.dir + '.hosts', 'w', encoding='utf-8') as file:
        file.write(etc_hosts)
    pathlib.Path(host.dir + '.log').unlink(missing_ok=True)
    host.process = Server(
        [*prefix, 'unshare', '-m', 'sh', '-c', MOUNT_HOSTS, host.dir + '.hosts', goblin,
         'cluster', 'start', host.dir, '--hosts', listed, '--size', size, '--memory=64M', '--',
         '--peer-plain', '--threads=1', f'--election-timeout={ELECTION}', *options],
        env={**os.environ, 'HOSTNAME': name}, log=host.dir + '.log')
    return host


def stop(host):
    host.process.stop(patience_s=PATIENCE_S)


def request(address, path, body=None):
    method = 'GET' if body is None else 'PUT'
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(f'http://{address}:8080{path}', body, method=method),
                     timeout=PATIENCE_S) as response:
        return response.read()


def test_a_host_takes_the_entry_with_its_name():
    """No name resolves, so the error shows the entry that was taken."""
    for name, listed, said in (('db-1', 'db-1 db-2 db-3', 'address db-1:'),
                               ('DB-3.lan', 'db-1 db-2 db-3', 'address db-3:'),
                               ('db-1', 'db-10.lan db-2.lan 7=db-1.lan.', r'address db-1\.lan'),
                               ('db-1.lan', 'db-1.san db-2.san', r'address db-1\.san'),
                               ('db.west', 'db.east.lan db.west.lan', r'address db\.west'),
                               ('oak', 'elm oak', 'address oak:'),
                               ('pod-1', 'elm oak', 'address oak:'),
                               ('db-0', 'db-0.east db-0.west', 'several entries.*--id'),
                               ('db-0', 'db-1 db-2', 'belongs to db-1.*--id'),
                               ('ash', 'elm oak', 'not listed.*--id')):
        host = start(name, listed, '')
        assert host.process.wait(PATIENCE_S) != 0
        await_line(host, said)


def test_a_host_without_a_route_warns_of_loopback():
    host = start('elm', 'elm oak', '127.0.1.1 elm\n')
    await_line(host, r'loopback address 127\.0\.1\.1.*no other host reaches')
    await_line(host, 'waiting for node 2')
    stop(host)


def test_debian_hosts_found_a_cluster_and_resize():
    with subprocess.Popen(['unshare', '-n', 'sh', '-c', 'echo; exec cat'], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        far = ['nsenter', '-n', '-t', str(holder.pid)]
        for prefix, words in (([], f'link add near type veth peer name far netns {holder.pid}'),
                              ([], 'address add 10.9.0.1/24 dev near'), ([], 'link set near up'),
                              (far, 'address add 10.9.0.2/24 dev far'), (far, 'link set far up'),
                              (far, 'link set lo up')):
            subprocess.run([*prefix, 'ip', *words.split()], check=True)
        oak = start('oak', 'elm oak', '10.9.0.1 elm\n127.0.1.1 oak\n', prefix=far)
        for size in '128M', '160M':
            elm = start('elm', 'elm oak', '127.0.1.1 elm\n10.9.0.2 oak\n', size)
            await_line(elm, r'loopback.*listens at 10\.9\.0\.1')
            until('health', lambda: all(json.loads(request(at, '/_cluster'))['verdict'] == 'healthy'
                                        for at in ('127.0.1.1', '10.9.0.1', '10.9.0.2')))
            until('a write', lambda: [request('10.9.0.1', '/key', b'value')])
            until('a read', lambda: request('10.9.0.1', '/key'))
            stop(elm)
        for line in 'disk from 128.* to 160', r'the data: \d+% of', 'resize is finished':
            await_line(elm, line)
        elm = start('elm', 'elm oak', '127.0.1.1 elm\n10.9.0.2 oak\n', '160M', options=())
        until('health with the default ports on loopback', lambda: all(
            json.loads(request(at, '/_cluster'))['verdict'] == 'healthy' for at in ('127.0.0.1', '10.9.0.2')))
        await_line(elm, r'restricted listener=http address=127\.0\.0\.1:8080')
        stop(elm)
        stop(oak)
