"""What an operator sees of a node: its log and its metrics."""
import re

from launch import metric_in
from nodes import until


def log_lines(node, pattern):
    with open(node.dir + '.log', encoding='utf-8') as log:
        return [line for line in log if re.search(pattern, line)]


def await_line(node, pattern):
    return until(f'{pattern!r} in the log of node {node.id}', lambda: log_lines(node, pattern))


def default_log_level(node):
    """Takes the level out of the options that Node.configure wrote."""
    with open(node.dir + '.ini', encoding='utf-8') as file:
        kept = [line for line in file if not line.startswith('log =')]
    with open(node.dir + '.ini', 'w', encoding='utf-8') as file:
        file.writelines(kept)
    return node


def metric(node, name):
    return metric_in(node.request('GET', '/metrics')[1].decode(), name)
