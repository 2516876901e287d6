"""One cluster stays one, with the old script and the new."""
import os
import shutil
import signal
import socket
import subprocess
import time

from hosts import OLD_SCRIPT, Site, documented_script
from nodes import Program, expect, until
from testbed import GOBLIN, SOURCE, WORK

USAGE = 2
ELECTIONS_S = 1.5  # a slow machine can only hide a fork in this time, not cause a failure
program, work, SCRIPT = Program(GOBLIN), WORK, documented_script(SOURCE / 'docs/guide/cluster-growth.md')


def found(name, script, count):
    site = Site(program, f'{work}/{name}', script)
    for host in site.list_hosts(count):
        host.start()
    site.await_health()
    site.write('key')
    return site


def stay_unfounded(hosts):
    until('their status', lambda: all(host.status() for host in hosts))
    time.sleep(ELECTIONS_S)
    expect([host.status()['term'] for host in hosts], [1] * len(hosts))


def the_old_script_does_not_fork_a_grown_cluster():
    site = found('grown', OLD_SCRIPT, 3)
    survivor, *others = site.hosts
    site.grow()
    for host in others:
        host.stop()
        os.rename(host.dir, host.dir + '.real')
        host.start()
        host.says('not founding a cluster: node 1 belongs to another cluster of this name')
        until('the reason', lambda host=host:
              'node 1 belongs to another one' in host.status().get('reason', ''))
    stay_unfounded(others)
    survivor.stop()
    for host in others:  # they remember it
        host.stop(signal.SIGKILL)
        host.start()
        host.says('not founding a cluster before node 1 has answered')
    stay_unfounded(others)
    for host in others:
        host.stop()
        shutil.rmtree(host.dir)
        os.rename(host.dir + '.real', host.dir)
    for host in site.hosts:
        host.start(SCRIPT)
    site.await_health()
    site.check_values(others[0])
    return site


def removed_founders_do_not_found_again(site):
    survivor, *others = site.hosts
    for host in others:
        site.administer(survivor, 'remove', host.id)
        host.stop()
        shutil.rmtree(host.dir)
    site.size_mib = 128  # the first size gives the cluster's own id
    for host in others:  # one at a time: together they would take a stalled survivor to be down
        host.start(OLD_SCRIPT)
        host.says(f'not founding a cluster: it exists already, and has removed node {host.id}')
    stay_unfounded(others)
    site.check_values(survivor)
    return site


def a_second_cluster_leaves_the_survivor_alone(site):
    survivor, *others = site.hosts
    term = survivor.status()['term']
    site.finish()
    for host in others:
        shutil.rmtree(host.dir)
        host.start(OLD_SCRIPT)
    until('their write', lambda: others[0].request('PUT', '/key', b'fork')[0] < 300)
    while until('their term', others[0].status)['term'] <= term + 1:  # so that they would prevail
        for host in others:
            host.stop()
            host.start(OLD_SCRIPT)
        until('a leader', lambda: others[0].request('GET', '/readyz')[0] == 200)
    site.size_mib += 4
    survivor.start()
    until('its status', survivor.status)
    time.sleep(ELECTIONS_S)
    site.check_values(survivor)
    expect(len(survivor.status()['members']), 1)
    site.finish()


def more_hosts_join_the_cluster():
    site = found('more', SCRIPT, 1)
    first, cluster = site.hosts[0], site.hosts[0].status()['cluster']
    new = site.list_hosts(2)
    for host in new:
        host.start(OLD_SCRIPT)
        host.says('node 1 belongs to another cluster of this name')
    stay_unfounded(new)
    first.stop()
    for host in new:
        host.stop()
        shutil.rmtree(host.dir)
    for host in new:
        host.start()
    for host in new:
        host.says('waiting for node 1 at .*: Connection refused')
        assert not os.path.exists(host.dir)
    new[0].stop()
    new[0].start()
    first.start()
    for host in new:
        host.says(f'joining cluster {cluster}.*goblin cluster add {host.member()}')
        until('its status', host.status)
        host.stop()
        host.start()
        site.admit(host, first)
    site.await_health()
    site.check_values(new[1])
    return site


def an_old_list_founds_nothing(site):
    first = site.hosts[0]
    first.stop()
    os.rename(first.dir, first.dir + '.real')
    first.start(listed=[first], options=['--election-timeout=60s'])
    first.says('node 1 has run before')
    first.stop()
    os.rename(first.dir + '.real', first.dir)
    first.start()
    site.await_health()
    return site


def a_lost_volume_needs_a_new_id(site):
    first, lost, _ = site.hosts
    lost.stop()
    shutil.rmtree(lost.dir)
    lost.start()
    lost.says('node 2 has run before')
    site.administer(first, 'remove', 2)
    lost.stop()
    lost.start()
    lost.says('node 2 has run before')
    assert not os.path.exists(lost.dir)
    lost.stop()
    lost.id = site.new_id()
    lost.start()
    site.admit(lost, first)
    site.await_health()
    site.check_values(lost)
    site.finish()


def use_peer_tls(site):
    certificate, key = f'{site.work}/node.pem', f'{site.work}/node.key'
    names = ','.join(f'IP:{host.address}' for host in site.hosts)
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt',
                    'ec_paramgen_curve:P-256', '-nodes', '-subj', '/CN=node', '-addext',
                    f'subjectAltName={names}', '-keyout', key, '-out', certificate],
                   check=True, capture_output=True)
    with open(key, 'ab') as both, open(certificate, 'rb') as file:
        both.write(file.read())
    site.options = [f'--peer-cert={key}', f'--peer-ca={certificate}']


def test_founding_takes_every_host_and_the_same_options():
    site = Site(program, f'{work}/all', SCRIPT)
    first, second, third = site.list_hosts(3)
    use_peer_tls(site)
    first.start()
    second.start()
    first.says('waiting for node [23]')
    first.process.send_signal(signal.SIGHUP)
    site.size_mib += 4
    third.start()
    third.says('waiting for node 1 .*other hosts, ports or sizes')
    third.stop()
    site.size_mib -= 4
    assert not any(os.path.exists(host.dir) for host in site.hosts)
    third.start()
    site.await_health()
    site.finish()


def test_a_late_founder_joins_under_its_id():
    site = Site(program, f'{work}/late', SCRIPT)
    *early, late = site.list_hosts(3)
    for host in early:
        host.start(OLD_SCRIPT)
    site.write('key')
    late.start()
    site.await_health()
    site.check_values(late)
    for host in early:  # a majority comes back empty, with the cluster's own id
        host.stop()
        shutil.rmtree(host.dir)
    for host in early:  # one at a time: together they would take a stalled member to be down
        host.start(OLD_SCRIPT)
        host.says('this node was created again')
    stay_unfounded(early)
    site.finish()


def test_an_unfinished_founding_says_how_to_start_over():
    site = Site(program, f'{work}/over', SCRIPT)
    first, second = site.list_hosts(2)
    site.size_mib += 32
    second.start(options=['--election-timeout=60s'])  # it answers, but creates nothing yet
    elsewhere = site.new_address()
    first.start(options=[f'--grpc={elsewhere}:50055'])
    first.says('not founding a cluster before node 2 has answered')
    until('its status', first.status)
    socket.create_connection((elsewhere, 50055)).close()
    socket.create_server((first.address, 50055)).close()  # serve's option replaces start's
    second.stop()
    site.size_mib -= 32
    second.start()
    second.says("waiting for node 1 .*empty that node's directory")
    first.stop()
    program.refuses(USAGE, 'empty their directories', 'cluster', 'resize', first.dir, '--size=128M')
    site.finish()


def test_a_file_replaces_the_listeners():
    site = Site(program, f'{work}/file', SCRIPT)
    host, elsewhere = site.list_hosts(1)[0], site.new_address()
    ports = {'http': 8080, 'grpc': 50055, 'peer-listen': 5254}
    with open(f'{site.work}/node.ini', 'w', encoding='utf-8') as file:
        file.writelines(f'{name} = {elsewhere}:{port}\n' for name, port in ports.items())
    host.start(options=['--config', f'{site.work}/node.ini'])
    for port in ports.values():
        until(f'port {port}', lambda port=port:
              socket.create_connection((elsewhere, port)).close() is None)
        socket.create_server((host.address, port)).close()
    site.finish()


def test_a_new_node_inherits_no_rule():
    for number, left in enumerate((['await-all'], ['await-all', 'size.unfinished'])):
        directory = f'{work}/left-{number}'
        os.mkdir(directory)
        for name in left:
            with open(f'{directory}/{name}', 'w', encoding='ascii'):
                pass
        program.run('cluster', 'init', directory, '--id=1', '--size=128M', '--member=1=127.0.0.1:1')
        assert not os.path.exists(f'{directory}/await-all')


def test_mistakes_create_nothing():
    words = 'cluster', 'start', f'{work}/none', '--size=128M', '--memory=64M', '--id=1'
    for message, *options in (('are required',),
                              ('lists no host', '--hosts= '),
                              ('without a port', '--hosts=127.0.0.1:5254'),
                              ('another host has this id', '--hosts=127.0.0.1 1=127.0.0.2'),
                              ('list the new host as ID=HOST', '--hosts=2=127.0.0.1 127.0.0.2'),
                              ('this peer address', '--hosts=127.0.0.1,127.0.0.1'),
                              ('no entry with the id 1', '--hosts=2=127.0.0.1'),
                              ('expected :PORT', '--hosts=127.0.0.1', '--peer=:65536'),
                              ('--no-such', '--hosts=127.0.0.1', '--', '--no-such'),
                              ('together', '--hosts=127.0.0.1', '--', '--peer-cert=x')):
        program.refuses(USAGE, message, *words, *options)
    assert not os.path.exists(f'{work}/none')


def test_the_old_script_founds_no_second_cluster():
    a_second_cluster_leaves_the_survivor_alone(
        removed_founders_do_not_found_again(the_old_script_does_not_fork_a_grown_cluster()))


def test_hosts_join_and_lose_a_volume():
    a_lost_volume_needs_a_new_id(an_old_list_founds_nothing(more_hosts_join_the_cluster()))
