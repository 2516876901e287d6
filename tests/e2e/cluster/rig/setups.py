"""The set-ups that the tests of gRPC and of the C client run against."""
import contextlib
import signal
import subprocess

from launch import Server
from nodes import ELECTION, PATIENCE_S, STEADY, Node, expect, free_ports, settle, start_steady

TOKENS = {role: f'{role}-0123456789abcdef' for role in ('read', 'write', 'admin')}


def start_dev(program, work, *options):
    """The process of `goblin cluster dev`, and its three nodes in the order of their ids."""
    port_file = f'{work}/ports'
    dev = Server([program.path, 'cluster', 'dev', '--dir', f'{work}/dev', '--port-file', port_file, *options],
                 port_file, PATIENCE_S, log=f'{work}/dev.log')
    nodes = [Node(program, number, f'{work}/dev/node-{number}') for number in (1, 2, 3)]
    for number, pid, protocol, address in dev.lines:
        node = nodes[int(number) - 1]
        node.pid = int(pid)
        node.ports[protocol] = int(address.removeprefix('127.0.0.1:'))
    return dev, nodes


@contextlib.contextmanager
def dev_cluster(program, work, election=ELECTION):
    """Three ready nodes of `goblin cluster dev`, the present leader first."""
    dev, nodes = start_dev(program, work, '--election-timeout', election)
    leader = settle(nodes)
    yield sorted(nodes, key=lambda node: node is not leader)
    dev.end(signal.SIGTERM, PATIENCE_S)


@contextlib.contextmanager
def steady_cluster(program, work, size='1G', recorded=lambda node: node.at('grpc'), environment=None):
    """Three ready nodes that hold no election, the leader first. recorded(node) is the gRPC address
    that the cluster names for a node."""
    ports = free_ports()
    nodes = [Node(program, n, f'{work}/steady-{n}').configure(ports, 'grpc', 'redis') for n in (1, 2, 3)]
    members = [f'--member={node.id}={node.at("peer-listen")},{recorded(node)}' for node in nodes]
    for node in nodes:
        node.init(*members, '--size', size)
    start_steady(nodes, lambda _: environment)
    yield nodes
    for node in nodes:  # a leader that ends last would wait for a successor
        if node.pid is not None:
            node.end(signal.SIGTERM)


@contextlib.contextmanager
def lone_node(program, work, recorded=None, size='128M'):
    """A cluster of one. `recorded` is the gRPC address that it names instead of its own."""
    node = Node(program, 1, f'{work}/lone').configure(free_ports(), 'grpc', 'redis', election_timeout=STEADY)
    node.init('--member', f'1={node.at("peer-listen")},{recorded or node.at("grpc")}',
              '--size', size)
    node.start()
    settle([node])
    yield node
    node.end(signal.SIGTERM)


@contextlib.contextmanager
def secure_node(program, work):
    """A cluster of one, with TOKENS and mutual TLS. ca.pem, node.pem and node.key are in `work`."""
    def openssl(name, *words):
        subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt',
                        'ec_paramgen_curve:prime256v1', '-nodes', '-days', '2', '-subj',
                        f'/CN={name}', '-keyout', f'{name}.key', '-out', f'{name}.pem', *words],
                       cwd=work, check=True, capture_output=True)
    openssl('ca')
    openssl('other')
    openssl('node', '-CA', 'ca.pem', '-CAkey', 'ca.key', '-addext', 'subjectAltName=IP:127.0.0.1',
            '-addext', 'basicConstraints=CA:FALSE')
    with open(f'{work}/tokens', 'w', encoding='utf-8') as file:
        file.writelines(f'{role} {token}\n' for role, token in TOKENS.items())
    ports = free_ports()
    port = next(ports)
    node = Node(program, 1, f'{work}/secure').configure(
        ports, grpc_tls=f'127.0.0.1:{port}', certificate=f'{work}/node.pem:{work}/node.key',
        grpc_client_ca=f'{work}/ca.pem', grpc_tokens=f'{work}/tokens', election_timeout=STEADY,
        open='http,memcache')
    node.ports['grpc'] = port
    node.init('--member', f'1={node.at("peer-listen")},{node.at("grpc")}', '--size', '128M')
    node.start()
    settle([node])
    yield node
    expect(node.process.poll(), None)
    node.end(signal.SIGTERM)
