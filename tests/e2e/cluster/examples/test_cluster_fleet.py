"""Follows docs/reference/several-clusters.md as it is written."""
import contextlib
import itertools
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import urllib.parse
import zlib
from concurrent.futures import ThreadPoolExecutor

from nodes import (NETWORK_ERRORS, PATIENCE_S, Node, Program, connect, expect, free_ports, settle,
                   until)
from testbed import GOBLIN, WORK, need_tools

PAGE = pathlib.Path(__file__).resolve().parents[4] / 'docs/reference/several-clusters.md'
TEXT = PAGE.read_text(encoding='utf-8')
LARGE_BYTES = 1 << 20
program, work, ports = Program(GOBLIN), WORK, free_ports()


def block(language):
    return re.search(rf'```{language}\n(.*?)```', TEXT, re.S)[1]


def escaped(key):
    return urllib.parse.quote(key, safe='')


def haproxy_text(clusters):
    """The page's configuration, extended as it says, with the addresses of these nodes."""
    text = block('haproxy').replace('mod(2)', f'mod({len(clusters)})')
    second = text[text.index('backend http1'):]
    for number in range(2, len(clusters)):
        text += '\n' + re.sub(r'(http|memcache|:1130|10\.0\.)1', rf'\g<1>{number}', second)

    def server(found):
        nodes = clusters[int(found[2])]
        if int(found[3]) > len(nodes):
            return ''
        node = nodes[int(found[3]) - 1]
        address = node.at('http' if found[4] == '8080' else 'memcache')
        return f'{found[1]} {address} port {node.ports["http"]}\n'
    return 'global\n  maxconn 200\n' + re.sub(r'(  server \w+) 10\.0\.(\d)\.(\d):(\d+)\n', server,
                                              text)


@contextlib.contextmanager
def routers(clusters):
    """Yields the routers' two ports in the form of a node."""
    local = {8000: next(ports), 22121: next(ports)}
    local.update({11300 + number: next(ports) for number in range(len(clusters))})
    more = ''.join(f'    - 127.0.0.1:1130{n}:1 cluster0{n}\n' for n in range(2, len(clusters)))
    for name, text in (('haproxy', haproxy_text(clusters)), ('twemproxy', block('yaml') + more)):
        text = re.sub(r'(bind|listen:|-) 127\.0\.0\.1:(\d+)',
                      lambda found: f'{found[1]} 127.0.0.1:{local[int(found[2])]}', text)
        pathlib.Path(name).write_text(text, encoding='utf-8')
    with open('routers.log', 'ab') as log:
        processes = [subprocess.Popen(words, stdout=log, stderr=log) for words in (
            ['haproxy', '-db', '-f', 'haproxy'],
            ['nutcracker', '-c', 'twemproxy', '-a', '127.0.0.1', '-s', str(next(ports))])]
    for port in local.values():
        until('the routers', lambda: connect(port, PATIENCE_S)).close()
    front = Node(program, 0, None)
    front.ports = {'http': local[8000], 'memcache': local[22121]}
    yield front
    for process in processes:
        process.kill()
        process.wait()


def start_cluster(name):
    nodes = [Node(program, n, f'{work}/{name}-{n}').configure(ports, election_timeout='1s', open='http')
             for n in (1, 2, 3)]
    for node in nodes:
        node.init('--size', '128M', *(f'--member={n.id}={n.at("peer-listen")}' for n in nodes))
        node.start()
    return nodes


def answer(node, method, path, body=None, headers=None):
    """Repeats the request while the cluster fails over."""
    def attempt():
        response = node.request(method, path, body, headers)
        return response if response[0] not in (502, 503, 504) else None
    return until(f'{method} {path}', attempt)


def memcache_set(front, key, value, flags=0, ttl=0):
    with front.memcache() as client:
        request = b'set %s %d %d %d\r\n%s' % (key, flags, ttl, len(value), value)
        return client.ask(request) == b'STORED'


def memcache_answer(front, request):
    """The first line of the answer. Repeats the request while the cluster fails over."""
    def attempt():
        with front.memcache() as client:
            line = client.ask(request)
        return None if line.startswith(b'SERVER_ERROR') else line
    return until(request, attempt)


def spellings_agree(front, stored):
    for stem, number in itertools.product((b'a/b', b'a+b', b'\xc3\xa9', b'%41', b'a?b'), range(6)):
        key = stem + b'%d' % number
        until('a set', lambda: memcache_set(front, key, key))
        stored[key] = key
        every_byte = ''.join(f'%{byte:02x}' for byte in key)
        for path in (escaped(key), urllib.parse.quote(key, safe='/+'), every_byte + '?x=1'):
            expect(answer(front, 'GET', '/' + path)[:2], (200, key))
        expect(answer(front, 'GET', f'http://any/{every_byte}')[:2], (200, key))
    for key in (b'%s%d' % pair for pair in itertools.product((b'a\0', b'a b', b'/../'), range(6))):
        assert answer(front, 'PUT', '/' + escaped(key), key)[0] in (201, 204)
        stored[key] = key
    for path, status in (('/', 404), ('/?prefix=a', 404), ('/_cluster', 404), ('/%zz', 400)):
        expect(front.request('GET', path)[0], status)


def fill_beyond_one_quota(front, node, stored):
    quota_bytes = node.status()['quota_bytes']
    for number in range(quota_bytes // LARGE_BYTES + 2):
        key, value = b'large%d' % number, bytes([number]) * LARGE_BYTES
        assert answer(front, 'PUT', '/' + escaped(key), value)[0] in (201, 204)
        stored[key] = value


def kill_a_leader_under_load(front, cluster, stored):
    """`cluster` is number 0. Returns its other nodes."""
    stop = threading.Event()
    writers = {b'http': lambda key: front.request('PUT', '/' + key.decode(), key)[0] == 201,
               b'memcache': lambda key: memcache_set(front, key, key)}
    acknowledged = {(name, number): [] for name in writers for number in range(2)}

    def write(name, number):
        for serial in itertools.count():
            key = b'%s-%d-%d' % (name, number, serial)
            with contextlib.suppress(*NETWORK_ERRORS):
                if writers[name](key):
                    acknowledged[name, number].append(key)
            if stop.wait(0.005):
                return

    def await_writes():
        marks = {writer: len(keys) + 1 for writer, keys in acknowledged.items()}
        until('writes to the first cluster', lambda: all(
            sum(zlib.crc32(key) % 2 == 0 for key in acknowledged[writer][mark:]) >= 20
            for writer, mark in marks.items()))

    with ThreadPoolExecutor(len(acknowledged)) as pool:
        running = [pool.submit(write, *writer) for writer in acknowledged]
        try:
            await_writes()
            leader = settle(cluster)
            leader.end(signal.SIGKILL)
            await_writes()
        finally:
            stop.set()
        for writer in running:
            writer.result()
    stored.update((key, key) for keys in acknowledged.values() for key in keys)
    return [node for node in cluster if node is not leader]


def listed(node):
    """{key: its expiry time or None}"""
    page = json.loads(answer(node, 'GET', '/?limit=10000')[1])
    assert 'next' not in page
    return {urllib.parse.unquote_to_bytes(entry['path']): entry.get('expires_ms')
            for entry in page['objects']}


def check(front, clusters, stored):
    """Every value is served, and each key is only in its own cluster. Returns all keys."""
    for key, value in stored.items():
        expect(answer(front, 'GET', '/' + escaped(key))[:2], (200, value))
    names = [key.decode() for key in stored if key.startswith((b'http', b'memcache'))]
    expect({key: value for key, (value, _) in front.read_all(names).items()},
           {name: name.encode() for name in names})
    expect(answer(front, 'GET', '/typed')[2]['Content-Type'], 'text/x-kept')
    expect(memcache_answer(front, b'get flagged'), b'VALUE flagged 77 1')
    keys = {}
    for number, cluster in enumerate(clusters):
        share = listed(cluster[0])
        expect({zlib.crc32(key) % len(clusters) for key in share}, {number})
        keys.update(share)
    return keys


def move(clusters, count):
    pathlib.Path('collect').write_text(block('bash'), encoding='utf-8')
    backups = [f'old{number}.backup' for number in range(len(clusters))]
    for backup, cluster in zip(backups, clusters):
        program.insist('cluster', 'backup', backup, '--server', cluster[0].at('http'))
        for node in cluster:
            node.end(signal.SIGKILL)
    moved = []
    for number in range(count):
        subprocess.run(['bash', 'collect', str(number), str(count), '128M', 'new.backup', *backups],
                       check=True, timeout=PATIENCE_S)
        node = Node(program, 1, f'{work}/new{number}').configure(ports, open='http')
        program.run('cluster', 'restore', 'new.backup', node.dir, f'1={node.at("peer-listen")}',
                    '--size', '128M', '--memory', '128M')
        node.start()
        moved.append([settle([node])])
    return moved


def test_two_clusters_become_three():
    stored = {}
    old = [start_cluster('old0'), start_cluster('old1')]
    leaders = [settle(cluster) for cluster in old]
    with routers(old) as front:
        spellings_agree(front, stored)
        until('a set', lambda: memcache_set(front, b'flagged', b'x', 77, 86400))
        answer(front, 'PUT', '/typed', b'x', {'Content-Type': 'text/x-kept'})
        fill_beyond_one_quota(front, leaders[0], stored)
        old[0] = kill_a_leader_under_load(front, old[0], stored)
        before = check(front, old, stored)
    new = move(old, 3)
    with routers(new) as front:
        after = check(front, new, stored)
    assert abs(after[b'flagged'] - before[b'flagged']) < 60000
    assert before.keys() <= after.keys()
    for [node] in new:
        node.end(signal.SIGTERM)


def setUpModule():
    need_tools('haproxy', 'nutcracker')
    os.environ['PATH'] = os.path.dirname(GOBLIN) + ':' + os.environ['PATH']
    os.chdir(work)
