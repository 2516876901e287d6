"""Operators who follow the documentation.

No node may ever be ready in another cluster than the first, and every write must stay.
By default each operation comes once. GOBLIN_ROUNDS asks for more; GOBLIN_SEED picks their order.
"""
import os
import random
import shutil
import signal
import threading
import time

from hosts import OLD_SCRIPT, Site, documented_script
from nodes import Program, until
from testbed import GOBLIN, SOURCE, WORK

HOSTS_MOST, SIZE_MOST_MIB = 5, 256
site = Site(Program(GOBLIN), WORK, documented_script(SOURCE / 'docs/guide/cluster-growth.md'))
SEED, ROUNDS = int(os.environ.get('GOBLIN_SEED', 1)), int(os.environ.get('GOBLIN_ROUNDS', 7))
rng = random.Random(SEED)
ready_in = set()


def observe():
    while True:
        for host in list(site.hosts):
            status = host.status()
            if status.get('ready'):
                ready_in.add(status['cluster'])
        time.sleep(0.05)


def shuffled(hosts):
    return rng.sample(hosts, len(hosts))


def stop(host):
    host.stop(rng.choice((signal.SIGTERM, signal.SIGKILL)))


def start_in_any_order(hosts):
    for host in shuffled(hosts):
        host.start()
        time.sleep(rng.choice((0, 0, 0.7)))


def restart():
    hosts = rng.sample(site.hosts, rng.randint(1, len(site.hosts)))
    for host in hosts:
        stop(host)
    start_in_any_order(hosts)


def grow():
    if site.size_mib < SIZE_MOST_MIB:
        site.grow()


def add_hosts():
    if len(site.hosts) == HOSTS_MOST:
        for host in site.hosts[3:]:
            site.administer(site.hosts[0], 'remove', host.id)
            stop(host)
            shutil.rmtree(host.dir)
        del site.hosts[3:]
    old = list(site.hosts)
    new = site.list_hosts(2)
    for host in old:
        stop(host)
    start_in_any_order(site.hosts)
    for host in new:
        site.admit(host, rng.choice(old))


def lose_a_volume():
    lost, other = rng.sample(site.hosts, 2)
    stop(lost)
    shutil.rmtree(lost.dir)
    lost.start()
    lost.says('has run before')
    site.administer(other, 'remove', lost.id)
    stop(lost)
    lost.id = site.new_id()
    lost.start()
    site.admit(lost, other)


def mislay_most_volumes():
    """All hosts but one start without their volumes, which are found again later."""
    _, *mislaid = shuffled(site.hosts)
    has_first_ids = all(host.entry() == host.address for host in site.hosts)
    script = rng.choice((OLD_SCRIPT, None)) if has_first_ids else None
    for host in mislaid:
        stop(host)
        os.rename(host.dir, host.dir + '.real')
        host.start(script)
        host.says('has run before|not founding a cluster|created again')
        if script is not None:
            until('its status', host.status)
    time.sleep(1)  # for elections
    for host in mislaid:
        stop(host)
        shutil.rmtree(host.dir, ignore_errors=True)
    for host in mislaid:
        os.rename(host.dir + '.real', host.dir)
    start_in_any_order(mislaid)


def readdress():
    host, other = rng.sample(site.hosts, 2)
    steps = [lambda: stop(host), host.start]
    steps.insert(rng.randrange(3), lambda: site.administer(other, 'readdress', host.member()))
    host.address = site.new_address()
    for step in steps:
        step()


def check():
    site.await_health()
    site.check_values(rng.choice(site.hosts))
    assert len(ready_in) <= 1, f'nodes were ready in the clusters {ready_in}'


def test_operations_in_a_seeded_order():
    print('seed', SEED, flush=True)
    threading.Thread(target=observe, daemon=True).start()
    site.list_hosts(1)[0].start()
    check()
    site.write('first')
    OPERATIONS = [restart, grow, add_hosts, lose_a_volume, mislay_most_volumes, readdress]
    plan = [add_hosts]
    while len(plan) < ROUNDS:
        plan += shuffled(OPERATIONS)
    for number, operation in enumerate(plan[:ROUNDS]):
        print(f'round {number}: {operation.__name__}', flush=True)
        operation()
        check()
        site.write(f'key-{number % 20}')
    assert len(ready_in) == 1, ready_in
    site.finish()
