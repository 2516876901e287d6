"""The start script of the docs, new addresses and the verdict."""
import json
import os
import re
import select
import subprocess
import time

from hosts import NET, documented_script
from launch import Server
from nodes import ELECTION, PATIENCE_S, Program, expect, is_temporary, until
from testbed import GOBLIN, SOURCE, WORK

USAGE, FAULT = 2, 3
REFRESH_S = 5  # clients request the members at this interval
program, work = Program(GOBLIN), WORK
hosts = {number: f'{NET}.{number}' for number in (1, 2, 3)}
running = {}


def start(number, size, tls=()):
    environment = {'PATH': f'{work}/bin:{os.environ["PATH"]}', 'HOSTNAME': f'goblin-{number - 1}.dc-7',
                   'HOSTS': ' '.join(hosts.values()), 'DIR': f'{work}/{number}', 'NAME': 'orders',
                   'SIZE': size, 'MEMORY': '64M', 'TLS': 'yes' if tls else ''}
    running[number] = Server(['sh', f'{work}/start', '--threads', '1', '--election-timeout', ELECTION, *tls],
                             env={**os.environ, **environment}, log=f'{work}/{number}.log')


def stop(number):
    running.pop(number).stop(patience_s=PATIENCE_S)


def server(number):
    return '--server', f'{hosts[number]}:8080'


def status(number):
    expect([process.poll() for process in running.values()], [None] * len(running))
    done = program.attempt('cluster', 'status', '--json', *server(number))
    return json.loads(done.stdout) if done.returncode == 0 else {}


def await_health():
    until('health', lambda: all(status(number).get('verdict') == 'healthy' for number in running))


def member(number):
    return f'{number}={hosts[number]}:5254,{hosts[number]}:50055'


def answer(*words):
    """Repeats a command only while an election or a stall leaves it without an answer."""
    def attempt():
        done = program.attempt(*words)
        return not (is_temporary(done.stderr) or 'returned 503' in done.stderr) and done
    return until(words, attempt)


def is_refused(message, *words):
    done = answer('cluster', *words, *server(1))
    assert done.returncode == FAULT and message in done.stderr, f'{words}: {done}'


def the_script_founds_and_grows_a_cluster():
    with open(f'{work}/start', 'w', encoding='utf-8') as script:
        script.write(documented_script(SOURCE / 'docs/guide/cluster-growth.md'))
    os.mkdir(f'{work}/bin')
    os.symlink(os.path.abspath(program.path), f'{work}/bin/goblin')
    for number in hosts:
        start(number, '128M')
    await_health()
    program.insist('put', *server(1), 'script', f'{work}/start')
    first = status(1)
    for number in hosts:
        stop(number)
        start(number, '160M')
        await_health()
    until('a larger quota', lambda: status(1)['quota_bytes'] > first['quota_bytes'])
    expect(status(1)['cluster'], first['cluster'])


def next_event(watch):
    assert select.select([watch.stdout], [], [], PATIENCE_S)[0], 'the watch has lost the cluster'
    return watch.stdout.readline().decode().split()


def watch_sees_a_put(watch, value):
    with open(f'{work}/value', 'w', encoding='ascii') as file:
        file.write(value)
    program.insist('put', *server(1), 'moved', f'{work}/value')
    while (event := next_event(watch))[-1] != value:
        expect(event[0], 'put')  # an earlier put that was repeated
    expect(event[0], 'put')


def await_refresh(watch):
    """The watch has no output for a refresh. Once one is due, the watch requests it no later than
    it reports the next event, and a further event follows the response."""
    time.sleep(REFRESH_S)
    for value in ('due', 'refreshed'):
        watch_sees_a_put(watch, value)


def members_move():
    program.insist('cluster', 'transfer', 3, *server(1))  # so that no failover disturbs the watch
    watch = subprocess.Popen([program.path, 'watch', *server(3), 'moved'], stdout=subprocess.PIPE, bufsize=0)
    expect(next_event(watch)[0], 'synced')
    for number in hosts:  # the first is announced and then moves; the others have moved already
        old = server(number)
        hosts[number] = f'{NET}.{10 + number}'
        if number == 1:
            program.insist('cluster', 'readdress', member(number), *old)
        if number == 3:
            await_refresh(watch)
        stop(number)
        start(number, '160M')
        program.insist('cluster', 'readdress', member(number), *server(number % 3 + 1))
        await_health()
    watch_sees_a_put(watch, 'moved')
    watch.terminate()
    watch.wait()
    for number in hosts:  # now no node could reach another at its first address
        stop(number)
    for number in hosts:
        start(number, '160M')
    await_health()
    leader = until('a leader', lambda: status(1)['leader'])
    program.insist('cluster', 'readdress', member(leader).split(',')[0], *server(leader))
    expect([(each['peer'], each['grpc'], each['voter']) for each in status(2)['members']],
           [(f'{host}:5254', f'{host}:50055', True) for host in hosts.values()])
    done = answer('get', *server(3), 'script')
    assert done.returncode == 0 and 'cluster start' in done.stdout, done
    is_refused('no member has this id', 'readdress', '7=127.0.0.1:1')
    is_refused('another member has', 'readdress', f'1={hosts[2]}:5254')
    for message, addresses in (('this peer address', f'{hosts[2]}:50055'),
                               ('this gRPC address', f'{hosts[1]}:5254,{hosts[2]}:50055'),
                               ('this gRPC address', f'{hosts[1]}:5254,{hosts[2]}:5254'),
                               ('must differ', f'{hosts[1]}:1,{hosts[1]}:1'),
                               ('must differ', f'{hosts[1]}:50055'),
                               ('swapped', f'{hosts[1]}:50055,{hosts[1]}:5254')):
        is_refused(message, 'readdress', f'1={addresses}')
    for message, addresses in (('peer address', f'{hosts[2]}:5254'),
                               ('this peer address', f'{hosts[2]}:50055'),
                               ('this peer address', f'{hosts[2]}:05254'),
                               ('this gRPC address', f'{NET}.9:5254,{hosts[2]}:50055'),
                               ('this gRPC address', f'{NET}.9:5254,{hosts[2]}:5254'),
                               ('must differ', f'{NET}.9:1,{NET}.9:1')):
        is_refused(message, 'add', f'4={addresses}')
    program.refuses(USAGE, 'this gRPC address', 'cluster', 'init', f'{work}/twice', '--id', 1,
                    '--member=1=a:1,db:2', '--member=2=b:1,DB:2')


def only_the_same_node_is_accepted():
    words = ('cluster', 'init', f'{work}/1', '--size', '128M')
    members = [f'--member={member(number)}' for number in hosts]
    cluster = status(2)['cluster']
    assert cluster in program.run(*words, '--if-absent', '--id', 1, '--name', 'orders', *members)
    program.run(*words, '--if-absent', '--id', 1, '--join', cluster)
    program.refuses(FAULT, 'holds a node already', *words, '--id', 1, '--name', 'orders', *members)
    program.refuses(FAULT, 'that --id names', *words, '--if-absent', '--id', 2, '--name', 'orders', *members)
    program.refuses(FAULT, 'that --name', *words, '--if-absent', '--id', 1, '--name', 'other', *members)
    program.refuses(FAULT, 'that --join names', *words, '--if-absent', '--id', 1, '--join', 'abc')
    program.run('init', f'{work}/store', '--size', '16M')
    for store in (f'{work}/store', f'{work}/1/data'):
        program.refuses(FAULT, 'holds a store', 'cluster', 'init', store, '--if-absent', '--id', 1, *members)
        program.refuses(FAULT, 'holds a store', 'cluster', 'resize', store, '--size', '128M')
    os.makedirs(f'{work}/foreign/data')
    program.refuses(FAULT, 'holds other data', 'cluster', 'init', f'{work}/foreign', '--if-absent', '--id', 1, *members)


def a_node_without_a_name_may_have_moved():
    words = 'cluster', 'init', f'{work}/nameless', '--size=128M', '--id=1', '--if-absent'
    program.run(*words, '--member=1=old:1', '--member=2=other:1')
    with open(f'{work}/nameless/size', 'w', encoding='ascii') as file:
        file.write(f'{128 << 20}\n')  # as release 0.2 wrote it; a restore records no name either
    program.run(*words, '--member=1=new:1', '--member=2=other:1')
    program.refuses(FAULT, 'that --name', *words, '--member=1=new:1', '--member=3=other:1')


def every_node_gives_a_verdict():
    def says(number, start_of_it):
        text = program.run('cluster', 'status', *server(number))
        return text if text.startswith(start_of_it) else None
    for number in hosts:
        until('healthy', lambda number=number: says(number, 'healthy\n'))
    stop(3)
    for number in (1, 2):
        text = until('degraded', lambda number=number: says(number, 'degraded: node 3 is unreachable\n'))
        assert re.search(r'^3 +voter +unreachable +\d+ .*\n\nquota: 2 of', text, re.M), text
    stop(2)
    until('no quorum', lambda: says(1, 'no quorum: this node reaches no leader with a working majority; '
                                       'node 2 is unreachable; node 3 is unreachable\n'))
    expect(status(1)['members'][0]['health'], 'not ready')
    stop(1)


def the_script_serves_tls():
    certificate, key = f'{work}/node.pem', f'{work}/node.key'
    names = ','.join(f'IP:{host}' for host in hosts.values())
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256',
                    '-nodes', '-subj', '/CN=node', '-addext', f'subjectAltName={names}',
                    '-keyout', key, '-out', certificate], check=True, capture_output=True)
    for number in hosts:
        start(number, '160M', tls=('--certificate', f'{certificate}:{key}'))
    for host in hosts.values():
        secure = '--server', f'https://{host}:8080', '--ca-file', certificate
        until('the stored value', lambda secure=secure:
              'cluster start' in program.attempt('get', *secure, 'script').stdout)
    program.run('lock', *secure, '--wait', PATIENCE_S, 'over-grpc', '--', 'true')
    expect(program.attempt('get', *server(1), 'script').returncode, FAULT)
    for number in hosts:
        stop(number)


def test_provisioning():
    the_script_founds_and_grows_a_cluster()
    members_move()
    only_the_same_node_is_accepted()
    a_node_without_a_name_may_have_moved()
    every_node_gives_a_verdict()
    the_script_serves_tls()
