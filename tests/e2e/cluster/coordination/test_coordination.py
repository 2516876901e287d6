"""The Coordination service against real nodes."""
import os
import random
import signal
import threading
import time

from testbed import GOBLIN, WORK, need_grpc

need_grpc('goblin_kv.proto', 'goblin_coordination.proto', 'reflection.proto')

import grpc
from google.protobuf import descriptor_pb2

import goblin_coordination_pb2 as co
import goblin_kv_pb2 as kv
import reflection_pb2 as reflection
from nodes import PATIENCE_S, STEADY, Node, Program, expect, free_ports, in_one_term, settle, until
from setups import TOKENS, dev_cluster, secure_node, steady_cluster

Status = grpc.StatusCode
ANY_NODE = (('goblin-any-node', '1'),)
PUT, DELETE, SYNCED = co.Event.PUT, co.Event.DELETE, co.Event.SYNCED
MIB = 1 << 20
rng = random.Random(int(os.environ.get('GOBLIN_SEED', '1')))


class Client:
    """It keeps gRPC's default limit of 4 MiB on responses."""

    def __init__(self, node, metadata=(), credentials=None, options=()):
        options = [('grpc.enable_http_proxy', 0), ('grpc.use_local_subchannel_pool', 1), *options]
        self.channel = (grpc.secure_channel(node.at('grpc'), credentials, options) if credentials
                        else grpc.insecure_channel(node.at('grpc'), options))
        self.metadata = tuple(metadata)

    def call(self, path, request, response, metadata=()):
        return response.FromString(self.channel.unary_unary(path)(
            request.SerializeToString(), timeout=PATIENCE_S, metadata=self.metadata + metadata))

    def range(self, **fields):
        return self.call('/goblin.v1.Coordination/Range', co.RangeRequest(**fields),
                         co.RangeResponse)

    def renew(self, *renewals):
        request = co.RenewRequest(renewals=[
            {'key': key, 'version': version, 'ttl': ttl} for key, version, ttl in renewals])
        return self.call('/goblin.v1.Coordination/Renew', request, co.RenewResponse)

    def watch(self, prefix, **fields):
        call = self.channel.unary_stream('/goblin.v1.Coordination/WatchPrefix',
                                         co.WatchPrefixRequest.SerializeToString,
                                         co.WatchPrefixResponse.FromString)
        return call(co.WatchPrefixRequest(prefix=prefix, **fields), timeout=PATIENCE_S,
                    metadata=self.metadata)

    def write(self, changes, ttl=0, metadata=()):
        """One transaction of {key: value}, where None deletes."""
        entries = [{'removeEntry': {'key': key}} if value is None else
                   {'writeEntry': {'key': key, 'value': value, 'enableTTL': ttl > 0, 'ttl': ttl}}
                   for key, value in changes.items()]
        return self.call('/goblin.proto.KVStore/ExeBatch', kv.ExeBatch.Request(entries=entries),
                         kv.ExeBatch.Response, metadata)

    def put(self, key, value, ttl=0):
        return ok(self.write({key: value}, ttl)).results[0].writeResult.version

    def read_all(self, **fields):
        entries, after = [], b''
        while True:
            response = ok(self.range(after=after, **fields))
            assert response.entries or not after, 'a continuation led to nothing'
            entries += response.entries
            if not (after := response.continuation):
                return entries


class Mirror:
    """What a watch has told. It fails on an event that does not follow from the earlier ones."""

    def __init__(self, stream):
        self.stream, self.held = stream, {}
        self.events = (event for response in stream for event in ok(response).events)

    def next(self):
        event = next(self.events)
        key, known = event.entry.key, self.held.get(event.entry.key)
        if event.kind == PUT:
            assert known is None or known.version < event.entry.version, event
            self.held[key] = event.entry
        elif event.kind == DELETE:
            expect(self.held.pop(key).version, event.entry.version)
        return event.kind, key

    def until(self, kind, key=b''):
        while self.next() != (kind, key):
            pass
        return self


def ok(response):
    expect((response.header.code, response.header.message), (kv.OK, ''))
    return response


def bad(response):
    expect(response.header.code, kv.BAD_REQUEST)
    assert response.header.message


def fails(status, words, call):
    try:
        got = call()
    except grpc.RpcError as error:
        got = error.code()
        assert words in error.details(), error.details()
    expect(got, status)


def ranges_match_a_model(client, nodes):
    def word(longest):
        return bytes(rng.choice(b'\0ab\xff') for _ in range(rng.randint(0, longest)))
    model = {key: key * 2 for key in (word(4) for _ in range(150)) if key}
    # The client id makes the cluster store a response under a reserved key.
    ok(client.write(model, metadata=(('goblin-client-id', 'me'), ('goblin-serial', '1'))))
    readers = [Client(node, ANY_NODE) for node in nodes]
    for _ in range(80):
        prefix, start, end = (word(n) if rng.random() < 0.5 else b'' for n in (1, 3, 3))
        reverse, keys_only = rng.random() < 0.5, rng.random() < 0.5
        wanted = sorted((key for key in model if key.startswith(prefix) and key >= start and
                         (not end or key < end)), reverse=reverse)
        got = rng.choice(readers).read_all(prefix=prefix, start=start, end=end, reverse=reverse,
                                           keys_only=keys_only, limit=rng.choice((0, 3, 7, 10**6)))
        expect([(entry.key, entry.value, entry.size, entry.value_omitted) for entry in got],
               [(key, b'' if keys_only else model[key], 2 * len(key), keys_only) for key in wanted])
    expect(client.read_all(prefix=b'\xffgb/'), [])
    expect(len(Mirror(client.watch(b'')).until(SYNCED).held), len(model))
    ok(client.write(dict.fromkeys(model)))


def a_response_is_of_one_moment(client, nodes):
    keys = [b'moment/%d' % i for i in range(50)]
    writer = threading.Thread(target=lambda: [
        ok(client.write(dict.fromkeys(keys, b'%d' % i))) for i in range(150)])
    ok(client.write(dict.fromkeys(keys, b'')))
    writer.start()
    reader = Client(nodes[1], ANY_NODE)
    while writer.is_alive():
        entries = ok(reader.range(prefix=b'moment/')).entries
        expect((len(entries), len({entry.value for entry in entries})), (50, 1))
    expect(reader.range(prefix=b'moment/').entries[0].value, b'149')


def long_values(client, nodes):
    mirror = Mirror(client.watch(b'long/')).until(SYNCED)
    sizes = {b'long/a': 3 * MIB, b'long/b': 2 * MIB, b'long/c': 5 * MIB, b'long/d': 4 * MIB - 100,
             b'long/e': 0}
    wanted = [(key, size, size > 3 * MIB, size * (size <= 3 * MIB)) for key, size in sizes.items()]
    for key, size in sizes.items():
        nodes[0].put(key.decode(), bytes(size))
        expect(mirror.next(), (PUT, key))
    for entries in (client.read_all(prefix=b'long/'), mirror.held.values(),
                    Mirror(client.watch(b'long/')).until(SYNCED).held.values()):
        expect([(e.key, e.size, e.value_omitted, len(e.value)) for e in entries], wanted)


def no_gap_between_state_and_changes(client, nodes):
    keys = [b'many/%05d' % i for i in range(6000)]
    for start in (0, 3000):
        ok(client.write(dict.fromkeys(keys[start:start + 3000], bytes(500))))
    done = threading.Event()

    def churn():
        while not done.is_set():
            ok(client.write({key: rng.choice((None, b'new')) for key in rng.sample(keys, 20)}))
    writer = threading.Thread(target=churn)
    writer.start()
    mirrors = [Mirror(Client(node, ANY_NODE).watch(b'many/', keys_only=node is nodes[2]))
               .until(SYNCED) for node in nodes]
    done.set()
    writer.join()
    client.put(b'manz', b'another prefix')
    client.put(b'many/end', b'1')
    wanted = {entry.key: entry.version for entry in client.read_all(prefix=b'many/')}
    for mirror in mirrors:
        mirror.until(PUT, b'many/end')
        expect({key: entry.version for key, entry in mirror.held.items()}, wanted)
    expect([mirror.held[b'many/end'].value for mirror in mirrors], [b'1', b'1', b''])


def renewals_and_expiry(client, nodes):
    versions = {key: client.put(key, b'v', ttl=600) for key in (b'ttl/a', b'ttl/b', b'ttl/c')}
    follower = Client(nodes[1], ANY_NODE)
    mirror = Mirror(follower.watch(b'ttl/')).until(SYNCED)
    results = ok(follower.renew((b'ttl/a', versions[b'ttl/a'], 1), (b'ttl/b', 5, 1),
                                (b'ttl/c', 0, 1), (b'ttl/c', 0, 900), (b'ttl/d', 0, 1))).results
    expect([(result.code, result.version) for result in results],
           [(kv.OK, versions[b'ttl/a']), (kv.PRECOND_NOT_MATCHED, versions[b'ttl/b']),
            (kv.OK, versions[b'ttl/c']), (kv.OK, versions[b'ttl/c']), (kv.KEY_NOT_EXIST, 0)])
    expect(mirror.next(), (DELETE, b'ttl/a'))  # and no event for a renewal
    expect([(e.key, e.value, e.version) for e in follower.read_all(prefix=b'ttl/')],
           [(key, b'v', versions[key]) for key in (b'ttl/b', b'ttl/c')])
    expect(ok(client.renew((b'ttl/a', versions[b'ttl/a'], 9))).results[0].code, kv.KEY_NOT_EXIST)
    client.put(b'ttl/a', b'again')
    expect(mirror.next(), (PUT, b'ttl/a'))  # the expiry is told once
    expect(len(ok(client.renew(*[(b'ttl/b', 0, 2**32 - 1)] * 4096)).results), 4096)


def followers_forward_on_request(client, nodes):
    follower = Client(nodes[1])
    for response in (follower.write({b'f': b'1'}), follower.range(), follower.renew((b'f', 0, 1)),
                     next(follower.watch(b'f'))):
        expect((response.header.code, response.header.leaderHint), (kv.NOT_LEADER, str(nodes[0].id)))
    identity = ANY_NODE + (('goblin-client-id', 'balanced'), ('goblin-serial', '1'))
    versions = {ok(Client(node).write({b'forwarded': b'1'}, metadata=identity))
                .results[0].writeResult.version for node in reversed(nodes)}
    expect(versions, {client.range(prefix=b'forwarded').entries[0].version})
    stale = follower.range(prefix=b'forwarded', allow_stale=True,
                           header={'knownVersion': min(versions)})
    expect(len(ok(stale).entries), 1)


def bad_input(client, _):
    for field in ('prefix', 'start', 'end', 'after'):
        bad(client.range(**{field: bytes(4097)}))
        ok(client.range(**{field: bytes(4096)}, keys_only=True))
    expect(client.read_all(start=b'z', end=b'a'), [])
    bad(next(client.watch(bytes(4097))))
    for renewals in ([], [(b'a', 0, 0)], [(b'', 0, 1)], [(b'\xffgb/r', 0, 1)], [(b'a', 0, 1)] * 4097):
        bad(client.renew(*renewals))


def reflection_includes_imports(client, _):
    call = client.channel.stream_stream('/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
                                        reflection.ServerReflectionRequest.SerializeToString,
                                        reflection.ServerReflectionResponse.FromString)
    request = reflection.ServerReflectionRequest(file_containing_symbol='goblin.v1.Coordination')
    files = next(call(iter([request]))).file_descriptor_response.file_descriptor_proto
    expect([descriptor_pb2.FileDescriptorProto.FromString(file).name for file in files],
           ['goblin_coordination.proto', 'goblin_kv.proto'])


def a_slow_watcher_is_ended(client, nodes):
    slow = Client(nodes[0], options=[('grpc.http2.bdp_probe', 0)])
    mirror = Mirror(slow.watch(b'slow/')).until(SYNCED)
    versions = [client.put(b'slow/k', bytes(MIB)) for _ in range(30)]
    told = []

    def drain():
        while mirror.next():
            told.append(mirror.held[b'slow/k'].version)
    fails(Status.UNAVAILABLE, '', drain)
    expect(told, versions[:len(told)])


def a_node_without_quorum_says_so(nodes):
    """This takes three election timeouts, so they are short, and the leader may change."""
    def watch(leader):
        try:
            return leader, Mirror(Client(leader).watch(b'quorum/')).until(SYNCED)
        except grpc.RpcError as error:
            expect(error.code(), Status.UNAVAILABLE)
            return None
    leader, mirror = until('a watch', lambda: in_one_term(nodes, watch))
    for node in set(nodes) - {leader}:
        node.end(signal.SIGKILL)
    fails(Status.UNAVAILABLE, 'cannot continue', mirror.next)


def roles(node, work):
    def read(name):
        with open(f'{work}/{name}', 'rb') as file:
            return file.read()
    credentials = grpc.ssl_channel_credentials(read('ca.pem'), read('node.key'), read('node.pem'))
    nobody = Client(node, (), credentials)
    reader, writer = (Client(node, [('authorization', 'Bearer ' + TOKENS[role])], credentials)
                      for role in ('read', 'write'))
    fails(Status.UNAUTHENTICATED, '', nobody.range)
    fails(Status.UNAUTHENTICATED, '', lambda: next(nobody.watch(b'')))
    ok(reader.range())
    ok(next(reader.watch(b'')))
    fails(Status.PERMISSION_DENIED, '', lambda: reader.renew((b'k', 0, 1)))
    ok(writer.renew((b'k', 0, 1)))

    def reload(tokens):
        with open(f'{work}/tokens', 'w', encoding='utf-8') as file:
            file.writelines(f'{role} {token}\n' for role, token in tokens)
        node.send(signal.SIGHUP)

    def admits(client):
        try:
            return bool(client.range())
        except grpc.RpcError:
            return False
    mirror = Mirror(reader.watch(b'secret')).until(SYNCED)
    reload([*TOKENS.items(), ('read', 'anonymous')])
    until('an added token', lambda: admits(nobody))
    writer.put(b'secret', b'1')
    expect(mirror.next(), (PUT, b'secret'))
    reload([('write', TOKENS['write'])])
    until('a revoked token', lambda: not admits(reader))
    writer.put(b'secret', b'2')
    fails(Status.UNAVAILABLE, 'tokens', mirror.next)


def limits(program, work):
    """A node with ordered keys fills its quota, and refuses a watch that it cannot follow."""
    node = Node(program, 1, f'{work}/small').configure(free_ports(), 'grpc', memory='64M',
                                                       election_timeout=STEADY)
    node.init('--member', f'1={node.at("peer-listen")},{node.at("grpc")}', '--memory', '64M',
              '--size', '512M')
    node.start()
    settle([node])
    client = Client(node)
    mirror = Mirror(client.watch(b'kept')).until(SYNCED)
    stored = 0

    def fill():
        nonlocal stored
        while True:
            ok(client.write({b'k%d/' % i + rng.randbytes(50): b'' for i in range(500)}, ttl=3600))
            stored += 500
    fails(Status.RESOURCE_EXHAUSTED, 'quota', fill)
    until('a warning', lambda: 'quota' in node.status()['reason'])
    status = node.status()
    assert status['keys'] < 0.7 * status['quota_keys'], 'the length of the keys was the limit'
    assert 0.95 < status['key_bytes'] / status['quota_key_bytes'] <= 1, status
    expect(len(client.read_all(keys_only=True, limit=4096)), stored)
    fails(Status.RESOURCE_EXHAUSTED, 'with a TTL', lambda: Mirror(client.watch(b'k')).until(SYNCED))
    expect(len(Mirror(client.watch(b'k7/')).until(SYNCED).held), stored // 500)
    client.put(b'kept', b'1')
    expect(mirror.next(), (PUT, b'kept'))
    node.end(signal.SIGTERM)


def test_ranges_watches_and_renewals():
    with steady_cluster(Program(GOBLIN), WORK) as nodes:
        client = Client(nodes[0])
        for test in (ranges_match_a_model, a_response_is_of_one_moment, long_values,
                     no_gap_between_state_and_changes, renewals_and_expiry,
                     followers_forward_on_request, bad_input, reflection_includes_imports,
                     a_slow_watcher_is_ended):
            begun = time.monotonic()
            test(client, nodes)
            print(f'ok {test.__name__} ({time.monotonic() - begun:.1f} s)', flush=True)


def test_without_quorum():
    with dev_cluster(Program(GOBLIN), WORK) as nodes:
        a_node_without_quorum_says_so(nodes)


def test_roles():
    with secure_node(Program(GOBLIN), WORK) as node:
        roles(node, WORK)
