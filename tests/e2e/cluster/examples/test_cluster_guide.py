"""Tests that the commands in docs/guide/cluster.md and cluster-recovery.md work as they are
written.

The test extracts the commands from the pages' code blocks, and runs them. It sets up three nodes
with TLS, replaces one of them, and makes and verifies a backup.

All hosts are on this machine: the guide's host 10.0.0.N becomes the address 127.0.0.N and the
directory hostN. Otherwise only ports and sizes are replaced, and the nodes run as the test's user,
without systemd.
"""
import os
import pathlib
import re
import shutil
import subprocess
import textwrap
import urllib.request

from launch import Server
from nodes import PATIENCE_S, UNKNOWN_OUTCOME, expect, free_ports, until
from testbed import GOBLIN, WORK, need_tools

GUIDE = pathlib.Path(__file__).resolve().parents[4] / 'docs/guide'
PORTS = dict(zip(('5254', '50055', '8080'), free_ports()))
TOKEN = 'a-token-for-this-test'
work = WORK


def block(page, heading, words):
    """Returns the code block below the heading that contains these words."""
    section = (GUIDE / page).read_text().split(f'## {heading}')[1].split('\n## ')[0]
    blocks = re.findall(r'(?<=\n\n)(?: {4}.*\n+)+', section)
    return textwrap.dedent(next(each for each in blocks if words in each))


def command(page, heading, words):
    """Returns the command with these words, from their first one on."""
    lines = block(page, heading, words).replace('\\\n', '').splitlines()
    return next(line[line.index(words):] for line in lines if words in line)


def on_host(number, text):
    text = re.sub(r'/(etc|var/lib)/goblin', f'{work}/host{number}', text)
    text = re.sub(r':(5254|50055|8080)\b', lambda found: f':{PORTS[found[1]]}', text)
    return text.replace('10.0.0.', '127.0.0.').replace('100G', '128M').replace('4G', '64M')


def attempt(number, script):
    return subprocess.run(['bash', '-ec', on_host(number, script)], capture_output=True, text=True,
                          timeout=PATIENCE_S, check=False)


def run(script, number=1):
    done = attempt(number, script)
    assert done.returncode == 0, f'{script}: {done.stderr}'
    return done.stdout


def insist(script):
    """Repeats a command while the cluster elects a leader, or its new member catches up. An attempt
    with an unknown outcome may have succeeded, which the status at the end decides."""
    errors = []

    def succeeds():
        done = attempt(1, script)
        assert '--token-file' not in done.stderr, f'{script}: {done.stderr}'
        errors.append(done.stderr)
        was_made = re.search('no member has this id|has this id or peer address already', done.stderr)
        return done.returncode == 0 or (was_made and UNKNOWN_OUTCOME in ''.join(errors))
    until(script, succeeds)


def prepare_host(number):
    """Gives the host a certificate, the tokens and a node.ini with its own addresses."""
    host = pathlib.Path(f'host{number}')
    host.mkdir()
    lines = block('cluster.md', 'On three hosts', 'openssl').splitlines(keepends=True)
    script = ''.join(line for line in lines if number == 1 or 'CN=goblin-ca' not in line)
    run(script.replace('10.0.0.1', f'10.0.0.{number}').replace('node-1', f'node-{number}'))
    for name in 'ca.pem', 'node.pem', 'node.key':
        shutil.copy(name, host)
    (host / 'tokens').write_text(f'admin {TOKEN}\n')
    options = block('cluster.md', 'On three hosts', '[peer]').replace('10.0.0.1', f'10.0.0.{number}')
    (host / 'node.ini').write_text(on_host(number, options))


def start(number, script):
    return Server(['bash', '-c', 'exec ' + on_host(number, script)], log=f'node-{number}.log')


def request(number, method, path, body=None):
    """Returns the body of the first successful response."""
    def send():
        wanted = urllib.request.Request(on_host(number, f'http://10.0.0.{number}:8080{path}'), body,
                                        {'Authorization': f'Bearer {TOKEN}'}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(wanted) as response:
            return [response.read()]
    return until(f'{method} {path} at node {number}', send)[0]


def healthy_status(script):
    def healthy():
        text = attempt(1, script).stdout
        return text.startswith('healthy') and text
    return until('the verdict healthy', healthy)


def set_up():
    pathlib.Path('admin-token').write_text(TOKEN + '\n')
    nodes = {}
    for number in 1, 2, 3:
        prepare_host(number)
        init = command('cluster.md', 'On three hosts', 'goblin cluster init')
        run(init.replace('--id 1', f'--id {number}'), number)
        nodes[number] = start(number, 'goblin serve --config /etc/goblin/node.ini')
    return nodes


def replace_node_3(nodes, cluster_id):
    def step(words):
        return command('cluster-recovery.md', 'Replacing a node', words)

    nodes[3].kill()
    nodes.pop(3).wait()
    prepare_host(4)
    insist(step('goblin cluster remove'))
    run(step('goblin cluster init').replace('CLUSTER_ID', cluster_id), 4)
    nodes[4] = start(4, step('goblin serve'))
    insist(step('goblin cluster add'))
    request(4, 'GET', '/readyz')
    insist(step('goblin cluster promote'))


def test_set_up_replace_and_back_up():
    nodes = set_up()
    status = command('cluster.md', 'On three hosts', 'goblin cluster status')
    cluster_id = re.search(r'\b[0-9a-f]{16,}\b', healthy_status(status))[0]
    request(1, 'PUT', '/greeting', b'hello')

    replace_node_3(nodes, cluster_id)
    # Node 1 may be a follower, which hears of the promotion a little later than the leader.
    until('the voters 1, 2 and 4',
          lambda: re.findall(r'^(\d) +(?:leader|voter) ', healthy_status(status), re.M) == ['1', '2', '4'])
    expect(request(4, 'GET', '/greeting'), b'hello')

    insist(command('cluster-recovery.md', 'Backup and restore', 'goblin cluster backup'))
    run('goblin restore --verify nightly.backup')
    for node in nodes.values():
        node.stop(patience_s=PATIENCE_S)


def setUpModule():
    need_tools('openssl')
    os.environ['PATH'] = os.path.dirname(GOBLIN) + ':' + os.environ['PATH']
    os.chdir(work)
