"""Hosts that run a start script, each on a loopback address of its own: the ports are fixed."""
import http.client
import json
import os
import re
import signal
import textwrap

from launch import Server
from nodes import ELECTION, NETWORK_ERRORS, PATIENCE_S, expect, reserve, until
from observe import await_line

NETS = (f'127.{1 + n // 256 % 250}.{n % 256}' for n in range(os.getpid(), os.getpid() + 1000))
NET = next(net for net in NETS if reserve(f'net-{net}'))

# As the documentation of release 0.3 has it.
OLD_SCRIPT = '''set -eu
name=${HOSTNAME:-$(hostname)}
name=${name%%.*}
id=$((${name##*-} + 1)) count=0 members=
for host in $HOSTS; do
    count=$((count + 1))
    members="$members --member $count=$host:5254,$host:50055"
    [ "$count" -ne "$id" ] || self=$host
done
goblin cluster init "$DIR" --if-absent --id "$id" --name "$NAME" --size "$SIZE" --memory "$MEMORY" $members
goblin cluster resize "$DIR" --size "$SIZE" --memory "$MEMORY"
exec goblin serve --cluster "$DIR" --memory "$MEMORY" \\
    --peer-listen "$self:5254" "--grpc${TLS:+-tls}" "$self:50055" "--http${TLS:+s}" "$self:8080" "$@"
'''


def documented_script(page):
    with open(page, encoding='utf-8') as file:
        return textwrap.dedent(re.search(r'^    #!/bin/sh\n(    .*\n)+', file.read(), re.M)[0])


class Host:
    """Its node's directory is `dir`, and the log of its latest start is dir.log."""

    def __init__(self, site):
        self.site, self.position = site, len(site.hosts)
        self.id, self.address = site.new_id(), site.new_address()
        self.dir = f'{site.work}/{self.position}'
        self.process = None

    def entry(self):
        return self.address if self.id == self.position + 1 else f'{self.id}={self.address}'

    def member(self):
        return f'{self.id}={self.address}:5254,{self.address}:50055'

    def start(self, script=None, listed=None, options=()):
        site = self.site
        environment = {
            'PATH': f'{site.work}/bin:{os.environ["PATH"]}', 'HOSTNAME': f'goblin-{self.position}',
            'HOSTS': ' '.join(host.entry() for host in listed or site.hosts), 'DIR': self.dir,
            'NAME': 'orders', 'SIZE': f'{site.size_mib}M', 'MEMORY': '64M', 'TLS': ''}
        if os.path.exists(self.dir + '.log'):
            os.rename(self.dir + '.log', f'{self.dir}-{os.urandom(4).hex()}.log')
        self.process = Server(['sh', '-c', script or site.script, 'start', '--threads=1',
                               f'--election-timeout={ELECTION}', *site.options, *options],
                              env={**os.environ, **environment}, log=self.dir + '.log')

    def stop(self, number=signal.SIGTERM):
        self.process.stop(number, PATIENCE_S)
        self.process = None

    def request(self, method, path, body=None):
        connection = http.client.HTTPConnection(self.address, 8080, timeout=PATIENCE_S)
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def status(self):
        """Empty while it does not serve HTTP."""
        try:
            code, body = self.request('GET', '/_cluster')
        except NETWORK_ERRORS:
            return {}
        return json.loads(body) if code == 200 else {}

    def says(self, pattern):
        await_line(self, pattern)


class Site:
    """What an operator has: a list of hosts, a size and a script."""

    def __init__(self, program, work, script):
        self.program, self.work, self.script = program, work, script
        self.hosts, self.size_mib, self.last_id, self.addresses = [], 128, 0, 0
        self.values, self.options = {}, []
        os.makedirs(f'{work}/bin')
        os.symlink(os.path.abspath(program.path), f'{work}/bin/goblin')

    def new_id(self):
        self.last_id += 1
        return self.last_id

    def new_address(self):
        while True:
            self.addresses += 1
            address = f'{NET}.{1 + self.addresses % 250}'
            if all(host.address != address for host in self.hosts):
                return address

    def list_hosts(self, count):
        for _ in range(count):
            self.hosts.append(Host(self))
        return self.hosts[-count:]

    def administer(self, through, *words):
        """Repeats a change until it is made, perhaps by an attempt that got no answer."""
        made = {'add': 'has this id or peer address already', 'remove': 'no member has this id'}

        def attempt():
            done = self.program.attempt('cluster', *words, '--server', f'{through.address}:8080')
            return done.returncode == 0 or (words[0] in made and made[words[0]] in done.stderr)
        until(words, attempt)

    def admit(self, host, through):
        self.administer(through, 'add', host.member())
        self.administer(through, 'promote', host.id)

    def await_health(self):
        def is_healthy(host):
            assert host.process.poll() is None, f'node {host.id} has ended'
            status = host.status()
            return status.get('verdict') == 'healthy' and len(status['members']) == len(self.hosts)
        until('health', lambda: all(map(is_healthy, self.hosts)))

    def write(self, key):
        self.values[key] = os.urandom(8)
        until('a write', lambda: self.hosts[0].request('PUT', '/' + key, self.values[key])[0] < 300)

    def check_values(self, host):
        for key, value in self.values.items():
            def read(key=key):
                answer = host.request('GET', '/' + key)
                return answer[0] != 503 and answer
            expect(until('a read', read), (200, value))

    def grow(self):
        self.size_mib += 4
        for host in self.hosts:
            host.stop()
            host.start()
            self.await_health()

    def finish(self):
        for host in self.hosts:
            if host.process is not None:
                host.stop()
