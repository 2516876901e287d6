"""Prometheus scrapes a server and a cluster, and evaluates every alert rule and dashboard query."""
import json
import random
import re
import signal
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from launch import Server
from testbed import GOBLIN, SOURCE, WORK, need_tools

need_tools('promtool', 'prometheus')

goblin, work, shipped = GOBLIN, Path(WORK), SOURCE / 'packaging/monitoring'
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
children, failures = [], []
keys = random.Random(1)
# What Grafana fills in.
VARIABLES = {'$job': '.*', '$instance': '.*', '$__rate_interval': '1m'}
SELECTOR = re.compile(r'\b(?:goblin_\w+|up\b)(?:\{[^}]*\})?')


def wait_for(what, probe):
    deadline = time.monotonic() + 120
    while not (result := probe()):
        assert time.monotonic() < deadline, f'timed out waiting for {what}'
        assert all(child.poll() is None for child in children), 'a server has exited'
        time.sleep(0.1)
    return result


def start(name, *command):
    children.append(Server(command, cwd=work, log=work / f'{name}.log'))


def find(file, pattern):
    path = work / file
    return wait_for(file, lambda: path.exists() and re.findall(pattern, path.read_text()))


def start_prometheus(jobs):
    (work / 'prometheus.yml').write_text(json.dumps({
        'global': {'scrape_interval': '500ms', 'evaluation_interval': '500ms'},
        'rule_files': [str(shipped / 'alerts.yml')],
        'scrape_configs': [{'job_name': job, 'static_configs': [{'targets': targets}]}
                           for job, targets in jobs.items()]}))
    start('prometheus', 'prometheus', '--config.file=prometheus.yml', '--storage.tsdb.path=tsdb',
          '--web.listen-address=127.0.0.1:0')
    find('prometheus.log', 'Server is ready')
    return find('prometheus.log', r'Listening on.* address=(127\.0\.0\.1:\d+)')[0]


def api(path, **parameters):
    url = f'http://{prometheus}/api/v1/{path}?{urllib.parse.urlencode(parameters)}'
    try:
        return json.load(http.open(url))['data']
    except urllib.error.HTTPError as error:
        raise AssertionError(f'{parameters}: {error.read()}') from error


def query(expression):
    for name, value in VARIABLES.items():
        expression = expression.replace(name, value)
    return api('query', query=expression)['result']


def load(address):
    """One request of each kind that the dashboard names."""
    url = f'http://{address}/key'
    for method, path, body in (('PUT', '', b'1'), ('GET', '', None), ('DELETE', '', None),
                               ('PUT', '-large', bytes(1 << 20))):
        http.open(urllib.request.Request(url + path, body, method=method)).read()


def overfill(address):
    """Reads more than the cache holds, and stores each miss. Returns whether it has a curve yet."""
    for _ in range(200):
        url = f'http://{address}/{keys.randrange(600)}'
        try:
            http.open(url).read()
        except urllib.error.HTTPError:
            http.open(urllib.request.Request(url, bytes(50_000), {'Goblin-Durability': 'none'}, method='PUT')).read()
    return b'expected_hit_ratio' in http.open(f'http://{address}/metrics').read()


def problems(expression, text=''):
    """What an expression, or the text that shows its labels, names but no server exports."""
    found, labels = [], set()
    selectors = SELECTOR.findall(expression)
    for selector in selectors:
        series = [each['metric'] for each in query(selector)]
        labels.update(*series)
        jobs = {'goblin-cluster'} if selector.startswith('goblin_cluster_') else set(JOBS)
        jobs = {'goblin'} if selector.startswith('goblin_cache_') else jobs
        found += [f'{job} has no {selector}' for job in jobs - {each['job'] for each in series}]
        for label, values in re.findall(r'(\w+)=~"([\w|]+)"', selector):
            found += [f'no {label}="{value}" in {selector}'
                      for value in set(values.split('|')) - {each.get(label) for each in series}]
    named = set(re.findall(r'\w+', ' '.join(re.findall(r'\bby \(([^)]*)\)', expression))))
    named.update(re.findall(r'\{\{ *(?:\$labels\.)?(\w+)', text))
    found += [f'no label {label} in {expression}' for label in named - labels]
    return found if selectors else [f'no metric in {expression}']


def check_the_check():
    for bad in (('rate(goblin_gets[1m])',), ('gobln_gets_total',),
                ('goblin_request_seconds_count{op="fetch"}',),
                ('goblin_request_seconds_count{op=~"get|fetch"}',),
                ('sum by (reason) (goblin_server_closed_total)',),
                ('goblin_objects', '{{peer}}'), ('goblin_objects', '{{ $labels.peer }}')):
        assert problems(*bad), f'not noticed: {bad}'


def alert_rules():
    return [rule for group in api('rules')['groups'] for rule in group['rules']]


def check_alerts():
    wait_for('the rules to run', lambda: all(rule['health'] != 'unknown' for rule in alert_rules()))
    rules, found = alert_rules(), []
    assert rules
    for rule in rules:
        found += problems(rule['query'], ' '.join(rule['annotations'].values()))
        if (rule['health'], rule['state']) != ('ok', 'inactive'):
            found.append(f'with healthy servers: {rule}')
    print(len(rules), 'alert rules')
    return found


def check_dashboard():
    dashboard = json.loads((shipped / 'dashboard.json').read_text())
    targets = [target for panel in dashboard['panels'] for target in panel.get('targets', [])]
    assert targets
    found = []
    for target in targets:
        found += problems(target['expr'], target['legendFormat'])
        results = query(target['expr'])
        if all(each['value'][1] == 'NaN' for each in results):
            found.append(f'no data: {target["expr"]}')
        legend = set(re.findall(r'\{\{(\w+)', target['legendFormat']))
        if any(legend - set(each['metric']) for each in results):
            found.append(f'the result lacks a label of its legend: {target}')
    for variable in dashboard['templating']['list']:
        if variable['type'] == 'query':
            selector, label = re.fullmatch(r'label_values\((.*), (\w+)\)', variable['query']).groups()
            found += problems(f'count by ({label}) ({selector})')
    print(len(targets), 'dashboard queries')
    return found


def scraped_under_load():
    for addresses in JOBS.values():
        load(addresses[0])
    rates = query('sum by (job, op) (rate(goblin_request_seconds_count{op!="other"}[1m])) > 0')
    return len(rates) == 4 * len(JOBS) and len(query('up == 1')) == 4


def passes_checks():
    """A slow scrape or a stall hides series, and makes alerts pending, until a later scrape."""
    if not scraped_under_load():
        return False
    failures[:] = check_alerts() + check_dashboard()
    return not failures


def test_each_alert_passes_its_cases():
    rules, cases = shipped / 'alerts.yml', Path(__file__).with_name('alerts_test.yml')
    subprocess.run(['promtool', 'check', 'rules', '--lint-fatal', rules], check=True)
    subprocess.run(['promtool', 'test', 'rules', cases], check=True)
    alerts = sorted(re.findall(r'- alert: (.*)', rules.read_text()))
    tested = sorted(set(re.findall(r'- alertname: (.*)', cases.read_text())))
    assert alerts == tested, f'an alert has no case: {set(alerts) ^ set(tested)}'


def test_rules_and_dashboard_name_what_servers_export():
    global JOBS, prometheus
    try:
        start('server', goblin, 'serve', '--store=store', '--store-size=16M', '--memory=64M',
              '--http=127.0.0.1:0', '--port-file=server.ports')
        # No stall may cause elections: they, and the requests that they fail, raise alerts for minutes.
        start('cluster', goblin, 'cluster', 'dev', '--nodes=3', '--size=128M', '--dir=cluster',
              '--election-timeout=4s', '--port-file=cluster.ports')
        JOBS = {'goblin': find('server.ports', r'http (\S+)'),
                'goblin-cluster': find('cluster.ports', r'http (\S+)')}
        wait_for('a full cache', lambda: overfill(JOBS['goblin'][0]))
        prometheus = start_prometheus(JOBS)
        wait_for('two scrapes of every server', scraped_under_load)
        check_the_check()
        wait_for('the alerts and the dashboard', passes_checks)
    finally:
        for failure in failures:
            print('FAILED:', failure)
        for child in reversed(children):
            child.end(signal.SIGTERM)
    assert not any(child.returncode for child in children)
