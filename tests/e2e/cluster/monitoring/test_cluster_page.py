"""The status page of a cluster in a browser."""
import re
import signal
import subprocess

from nodes import PATIENCE_S, Program, until
from setups import dev_cluster
from testbed import GOBLIN, WORK, need_tools

need_tools('chromium')

program, work = Program(GOBLIN), WORK


def overview(node):
    """The text of the page's first card, with one blank for each run of tags."""
    dom = subprocess.run(
        ['chromium', '--headless', '--no-sandbox', '--disable-gpu', '--no-first-run',
         '--disable-background-networking', '--disable-component-update', '--disable-sync',
         f'--user-data-dir={work}/profile', '--virtual-time-budget=3000', '--dump-dom',
         f'http://{node.at("http")}/status'],
        capture_output=True, text=True, timeout=PATIENCE_S, check=True).stdout
    assert 'undefined' not in re.search(r'<main.*</main>', dom, re.S)[0]
    card = re.search(r'<section id="overview".*?</section>', dom, re.S)[0]
    text = re.sub(r'(\s*<[^>]*>\s*)+', ' ', card).strip()
    print(text, flush=True)
    return text


def degraded_overview():
    """The browser's load can stall a node, or cause an election that moves the leader."""
    program.insist('cluster', 'transfer', leader.id, '--server', follower.at('http'))
    until('the verdict', lambda: follower.status()['reason'] == f'node {other.id} is unreachable')
    text = overview(follower)
    return (text.startswith(f'degraded : node {other.id} is unreachable Member Role Health Lag') and
            f' {leader.id} leader healthy ' in text and
            f' {follower.id} (this node) voter healthy ' in text and text)


def test_the_page_shows_lost_members():
    global follower, leader, other
    with dev_cluster(program, work, election='1s') as (leader, follower, other):
        other.end(signal.SIGKILL)
        text = until('the degraded page', degraded_overview)
        assert re.search(rf' {other.id} voter unreachable \S+ 127.0.0.1:\d+ {other.at("grpc")} ', text), text
        assert re.search(r'Quota of bytes: 0 B of \d+ MiB Quota of keys: 0 of .* '
                         r'Quota of key bytes: 0 B of', text), text
        leader.end(signal.SIGKILL)
        until('the verdict', lambda: follower.status()['verdict'] == 'no quorum')
        until('the page without a quorum', lambda:
              overview(follower).startswith('no quorum : this node reaches no leader'))
