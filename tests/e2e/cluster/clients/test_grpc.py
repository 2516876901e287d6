"""Every gRPC call against real nodes, bad input included."""
import concurrent.futures
import os
import queue
import signal
import socket
import time

from testbed import GOBLIN, WORK, need_grpc

need_grpc('goblin_kv.proto', 'goblin_admin.proto', 'health.proto', 'reflection.proto')

import grpc
from google.protobuf import descriptor_pb2

import goblin_admin_pb2 as admin
import goblin_kv_pb2 as kv
import health_pb2 as health
import reflection_pb2 as reflection
from nodes import ATTEMPTS_MAX, PATIENCE_S, Program, expect, until
from setups import TOKENS, secure_node, steady_cluster

Status = grpc.StatusCode
SERVICES = {method.name: (service.full_name, getattr(module, method.name))
            for module in (kv, admin) for service in module.DESCRIPTOR.services_by_name.values()
            for method in service.methods}
MIB = 1 << 20


class Client:
    """client.Put(entry=...) makes that call with a request of those fields."""

    def __init__(self, node, credentials=None, metadata=()):
        options = [('grpc.max_receive_message_length', 8 * MIB), ('grpc.enable_http_proxy', 0)]
        self.channel = (grpc.secure_channel(node.at('grpc'), credentials, options) if credentials
                        else grpc.insecure_channel(node.at('grpc'), options))
        self.metadata = tuple(metadata)

    def raw(self, path, request, metadata=(), timeout=PATIENCE_S, **options):
        return self.channel.unary_unary(path)(request, timeout=timeout,
                                              metadata=self.metadata + tuple(metadata), **options)

    def __getattr__(self, name):
        service, types = SERVICES[name]

        def call(metadata=(), timeout=PATIENCE_S, **fields):
            request = types.Request(**fields).SerializeToString()
            return types.Response.FromString(
                self.raw(f'/{service}/{name}', request, metadata, timeout))
        return call

    def put(self, key, value, **fields):
        return ok(self.Put(entry={'key': key, 'value': value, **fields})).result.version

    def get(self, key):
        return ok(self.Get(entry={'key': key}, isMetaReturned=True)).result

    def route(self):
        """Router gives up after 1.5 s, which a stalled node can exceed."""
        def attempt():
            response = self.Router()
            return response.header.code != kv.GENERAL_ERROR and [ok(response).routeInfo]
        return until('a route', attempt)[0]

    def watch(self, first, timeout=PATIENCE_S):
        """(a queue for further requests, the responses)"""
        requests = queue.Queue()
        requests.put(kv.Watch.Request(**first))
        call = self.channel.stream_stream('/goblin.proto.KVStore/Watch',
                                          kv.Watch.Request.SerializeToString,
                                          kv.Watch.Response.FromString)
        return requests, call(iter(requests.get, None), timeout=timeout, metadata=self.metadata)


def ok(response):
    expect((response.header.code, response.header.message), (kv.OK, ''))
    return response


def bad(response):
    expect(response.header.code, kv.BAD_REQUEST)
    assert response.header.message


def fails(status, call, *arguments, **fields):
    try:
        got = call(*arguments, **fields)
    except grpc.RpcError as error:
        got = error.code()
    expect(got, status)


def write(key, value, **fields):
    return {'writeEntry': {'key': key, 'value': value, **fields}}


def read(key):
    return {'readEntry': {'key': key}}


def remove(key, version=0):
    return {'removeEntry': {'key': key, 'version': version}}


def single_keys(client):
    ok(client.Connect())
    expect(client.get(b'a'), kv.Read.Result(code=kv.KEY_NOT_EXIST))
    meta = kv.UserDefinedMeta(uintField=[1, 2**64 - 1], strField=['é', 'a\0b', ''])
    first = client.put(b'a', b'1', udfMeta=meta, updateTime=5)
    found = client.get(b'a')
    expect((found.value, found.version, found.udfMeta), (b'1', first, meta))
    assert found.updateTime > 10**9
    plain = client.Get(entry={'key': b'a'})
    expect(plain.result, kv.Read.Result(code=kv.OK, version=first, value=b'1'))
    assert plain.header.latestVersion >= first
    second = client.put(b'a', b'')
    assert second > first and not client.get(b'a').HasField('udfMeta')
    expect(ok(client.Delete(entry={'key': b'a', 'version': first})).result,
           kv.Remove.Result(code=kv.KEY_NOT_EXIST))
    expect(client.Delete(entry={'key': b'a'}).result, kv.Remove.Result(code=kv.OK, version=second))
    expect(ok(client.Delete(entry={'key': b'a'})).result.code, kv.KEY_NOT_EXIST)
    third = client.put(b'\0' * 4096, b'3')
    expect(client.Delete(entry={'key': b'\0' * 4096, 'version': third}, returnValue=True).result,
           kv.Remove.Result(code=kv.OK, version=third, value=b'3'))


def long_values(client):
    values = {b'long%d' % i: bytes([i]) * (4 * MIB - 100) for i in range(4)}
    with concurrent.futures.ThreadPoolExecutor(4) as pool:  # more than the network budget holds
        def insist(key):
            return until('a long put', lambda: client.Put(
                entry={'key': key, 'value': values[key]}).header.code == kv.OK)
        list(pool.map(insist, values))
    for key, value in values.items():
        assert client.get(key).value == value
    bad(client.ExeBatch(entries=[read(key) for key in values]))
    ok(client.ExeBatch(entries=[remove(key) for key in values]))


def too_long_for_grpc(client, node):
    _, responses = client.watch({'createReq': {'entries': [{'key': b'huge'}]}})
    ok(next(responses))
    node.put('huge', bytes(5 * MIB))
    fails(Status.UNAVAILABLE, list, responses)
    bad(client.Get(entry={'key': b'huge'}))
    ok(client.ExeBatch(entries=[remove(b'huge')]))


def conditions(client):
    version = client.put(b'c', b'old')

    def holds(condition):
        code = client.Transaction(preconds=[condition], entries=[read(b'c')]).header.code
        assert code in (kv.OK, kv.PRECOND_NOT_MATCHED), code
        return code == kv.OK
    for op, wanted in (('EQUAL', '010'), ('GREATER', '100'), ('LESS', '001'), ('NOT_EQUAL', '101')):
        expect([holds({'versionCond': {'key': b'c', 'version': version + i, 'op': op}})
                for i in (-1, 0, 1)], [digit == '1' for digit in wanted])
        assert not holds({'versionCond': {'key': b'absent', 'op': op}})
    expect([holds({'existCond': {'key': key, 'shouldExist': should}})
            for key in (b'c', b'absent') for should in (True, False)], [True, False, False, True])
    failed = client.Transaction(preconds=[{'existCond': {'key': b'c'}}], entries=[write(b'c', b'')])
    expect((failed.header.code, len(failed.results)), (kv.PRECOND_NOT_MATCHED, 0))

    results = ok(client.Transaction(entries=[
        write(b'd', b'new'), read(b'd'), remove(b'c'), read(b'c'), remove(b'absent'),
        write(b'e', b'')])).results
    expect(results[1].readResult.value, b'new')
    expect(results[2].removeResult, kv.Remove.Result(code=kv.OK, version=version, value=b'old'))
    expect((results[3].readResult.code, results[4].removeResult.code), (kv.KEY_NOT_EXIST,) * 2)
    expect(results[0].writeResult.version, results[5].writeResult.version)
    results = ok(client.ExeBatch(entries=[write(b'b%d' % i, b'x') for i in range(4096)])).results
    expect([result.writeResult.code for result in results], [kv.OK] * 4096)


def metadata_conditions(client):
    def attempt(number, text, kind, op='GREATER', pos=0, copies=1):
        meta = {'uintField': [number], 'strField': [text]}
        condition = {'key': b'm', 'metaType': kind, 'udfMeta': meta, 'op': op, 'pos': pos}
        return client.Transaction(
            preconds=[{'userMetaCond': condition}] * copies,
            entries=[write(b'm', b'%d' % number, udfMeta=meta)] * 2 + [write(b'n', text.encode())])
    for number, text, kind, op, stored in ((5, 'b', 'NUM', 'GREATER', 5), (4, 'c', 'NUM', 'GREATER', 5),
                                           (3, 'c', 'STR', 'GREATER', 3), (9, 'a', 'NUM', 'LESS', 3)):
        response = ok(attempt(number, text, kind, op))
        expect(list(response.ignoredPutKeys), [] if stored == number else [b'm'])
        expect([result.writeResult.code for result in response.results], [kv.OK] * 3)
        expect((client.get(b'm').value, client.get(b'n').value), (b'%d' % stored, text.encode()))
    bad(attempt(7, 'x', 'NUM', pos=1))
    bad(attempt(7, 'x', 'OTHERS'))
    bad(attempt(7, 'x', 'NUM', op=9))
    bad(attempt(7, 'x', 'NUM', copies=2))


def transfers(client):
    def transfer(amount, source=b'x', target=b'y', **fields):
        command = kv.TransferCommand(fromAccount=source, toAccount=target, balance=amount)
        return client.GenerateKV(entry={
            'cmdType': 'TRANSFER', 'srcKeys': [source, target], 'tgtKeys': [source, target],
            'inputInfo': command.SerializeToString(), **fields})
    client.put(b'x', b'10000000000')
    client.put(b'text', b'ten')
    bad(transfer(1))
    expect(ok(transfer(4, srcKeys=[b'x'])).result.outputInfo, b'transferDemoOutputInfo')
    ok(transfer(3))
    for response in (transfer(8, b'y', b'x'), transfer(1, b'x', b'x'), transfer(1, b'x', b'text'),
                     transfer(1, tgtKeys=[b'x']), transfer(1, inputInfo=b'\xff'),
                     transfer(1, cmdType='INVALID')):
        bad(response)
    source, target = client.get(b'x'), client.get(b'y')
    expect((source.value, target.value, source.version), (b'9999999993', b'7', target.version))


def retries(client):
    def put(serial, value):
        identity = [('goblin-client-id', 'test'), ('goblin-slot', '3'), ('goblin-serial', serial)]
        return client.Put(entry={'key': b'r', 'value': value}, metadata=identity)
    first = ok(put('5', b'once')).result.version
    client.put(b'r', b'later')
    expect(ok(put('5', b'once')).result.version, first)
    bad(put('4', b'old'))
    expect(client.get(b'r').value, b'later')
    fails(Status.INVALID_ARGUMENT, put, 'five', b'')
    fails(Status.INVALID_ARGUMENT, client.Connect, metadata=[('goblin-client-id', 'test')])


def watches(client):
    def changes(responses):
        return [(change.key, change.value, change.version, kv.Watch.EventType.Name(change.eventType))
                for change in ok(next(responses)).changes]
    old = client.put(b'w', b'0')
    now = client.put(b'w', b'1')
    requests, responses = client.watch({'createReq': {
        'entries': [{'key': b'w'}, {'key': b'ttl'}], 'retrieveOnConnected': True}})
    expect(changes(responses), [(b'w', b'1', now, 'INIT_EXIST'), (b'ttl', b'', 0, 'INIT_NOTEXIST')])
    _, outdated = client.watch({'createReq': {'entries': [{'key': b'w', 'version': old}]}})
    expect(changes(outdated), [(b'w', b'1', now, 'INIT_EXIST')])
    _, ahead = client.watch({'createReq': {'entries': [{'key': b'w', 'version': now + 1}]}})
    expect(changes(ahead), [])
    outdated.cancel()
    now = client.put(b'w', b'2')
    client.Delete(entry={'key': b'w'})
    expect(changes(responses), [(b'w', b'2', now, 'OVERWRITTEN')])
    expect(changes(responses), [(b'w', b'', now, 'DELETED')])
    expect(changes(ahead), [(b'w', b'', now, 'DELETED')])

    client.put(b'kept', b'', enableTTL=True, ttl=1)
    client.put(b'kept', b'for ever')
    for _ in range(ATTEMPTS_MAX):
        client.put(b'ttl', b'', enableTTL=True, ttl=1)
        expect(changes(responses)[0][3], 'OVERWRITTEN')
        client.put(b'ttl', b'', enableTTL=True)
        events = [changes(responses)[0][3] for _ in range(2)]
        if events != ['DELETED', 'OVERWRITTEN']:  # else the key expired before its TTL was restarted
            break
    expect(events, ['OVERWRITTEN', 'DELETED'])
    expect((client.get(b'ttl').code, client.get(b'kept').code), (kv.KEY_NOT_EXIST, kv.OK))
    requests.put(kv.Watch.Request(cancelReq={}))
    expect((list(responses), responses.code()), ([], Status.OK))
    for first in ({'createReq': {}}, {'cancelReq': {}}, {'createReq': {'entries': [{}]}}):
        bad(next(client.watch(first)[1]))
    fails(Status.DEADLINE_EXCEEDED, list,
          client.watch({'createReq': {'entries': [{'key': b'w'}]}}, timeout=0.1)[1])


def deletes_reach_watches_from_any_version(client):
    own = client.put(b'holder', b'a')
    latest = client.put(b'unrelated', b'b')
    streams = [client.watch({'createReq': {'entries': [{'key': b'holder', 'version': version}]}})[1]
               for version in (0, own, latest, 2**64 - 1)]
    for responses in streams:
        ok(next(responses))
    ok(client.Delete(entry={'key': b'holder'}))
    for responses in streams:
        change, = ok(next(responses)).changes
        expect((change.eventType, change.version), (kv.Watch.DELETED, own))
        responses.cancel()


def compression(client):
    def call(name, algorithm=grpc.Compression.Gzip, **fields):
        types = SERVICES[name][1]
        return types.Response.FromString(client.raw(
            f'/goblin.proto.KVStore/{name}', types.Request(**fields).SerializeToString(),
            compression=algorithm))
    for value in (b'a' * 1000, bytes(4 * MIB - 100), os.urandom(MIB) + bytes(MIB)):
        ok(call('Put', entry={'key': b'z', 'value': value}))
        assert client.get(b'z').value == value
    results = ok(call('Transaction', entries=[write(b'z', b'b' * 1000), read(b'z')])).results
    expect(results[1].readResult.value, b'b' * 1000)
    for size in (4 * MIB, 64 * MIB):
        fails(Status.RESOURCE_EXHAUSTED, call, 'Put', entry={'key': b'z', 'value': bytes(size)})
    fails(Status.UNIMPLEMENTED, call, 'Put', grpc.Compression.Deflate,
          entry={'key': b'z', 'value': bytes(1000)})


def cancellations_spare_other_calls(client):
    _, responses = client.watch({'createReq': {'entries': [{'key': b'bystander'}]}})
    ok(next(responses))
    get = client.channel.unary_unary('/goblin.proto.KVStore/Get')
    request = kv.Get.Request(entry={'key': b'k'}).SerializeToString()
    for _ in range(2000):
        get.future(request).cancel()
    for future in [get.future(request, timeout=0.002) for _ in range(2000)]:
        future.exception()

    def put():  # the abandoned calls may still fill the node's queues
        response = client.Put(entry={'key': b'bystander'})
        return 'overloaded' not in response.header.message and ok(response).result.version
    version = until('a write', put)
    expect(ok(next(responses)).changes[0].version, version)
    responses.cancel()


def slow_watcher(client, node):
    channel = grpc.insecure_channel(node.at('grpc'), [('grpc.http2.bdp_probe', 0),
                                                      ('grpc.enable_http_proxy', 0)])
    watcher = Client(node)
    watcher.channel = channel
    _, responses = watcher.watch({'createReq': {'entries': [{'key': b'slow'}]}})
    ok(next(responses))
    for _ in range(24):
        client.put(b'slow', bytes(MIB // 2))
    fails(Status.UNAVAILABLE, list, responses)


def followers_and_routes(client, nodes):
    follower = Client(nodes[1])
    version = client.put(b'f', b'1')
    entry = {'key': b'f'}
    for response in (follower.Connect(), follower.Put(entry=entry), follower.Get(entry=entry),
                     follower.Transaction(entries=[write(b'f', b'')], allowStale=True),
                     next(follower.watch({'createReq': {'entries': [entry]}})[1])):
        header = response.header
        expect((header.code, header.leaderHint, header.leaderIp),
               (kv.NOT_LEADER, str(nodes[0].id), ''))
    known = {'knownVersion': version, 'routeVersion': 99}
    expect(ok(follower.Get(header=known, entry=entry, allowStale=True)).result.value, b'1')
    ok(follower.Transaction(header=known, entries=[read(b'f')], allowStale=True))
    expect(ok(follower.Get(entry=entry, metadata=[('goblin-any-node', '1')])).result.value, b'1')
    try:
        expect(follower.Get(header={'knownVersion': 2**60}, entry=entry, allowStale=True,
                            timeout=0.1).header.code, kv.GENERAL_ERROR)
    except grpc.RpcError as error:
        expect(error.code(), Status.DEADLINE_EXCEEDED)

    route = follower.route()
    owner, = route.placementInfo.placementMap.clusterWithShards
    expect([shard.id for shard in owner.shards], list(range(4096)))
    expect(sorted(server.hostname for server in owner.cluster.servers),
           sorted(f'{node.id}@{node.at("grpc")}' for node in nodes))
    ok(client.Connect(header={'routeVersion': route.version}))
    header = follower.Connect(header={'routeVersion': route.version + 1}).header
    expect((header.code, header.routeHint), (kv.SERVER_ROUTE_OUT_OF_DATE, owner.cluster))
    nodes[0].program.insist('cluster', 'demote', '--server', nodes[0].at('http'), nodes[2].id)
    until('a new route', lambda: client.Router().routeInfo.version > route.version)
    header = client.Put(header={'routeVersion': route.version}, entry=entry).header
    expect((header.code, header.routeHint), (kv.CLIENT_ROUTE_OUT_OF_DATE, owner.cluster))
    for name in ('MigrateBatch', 'StartMigration', 'EndMigration', 'OnStartup', 'OnMigration',
                 'AddCluster', 'RemoveCluster'):
        fails(Status.UNIMPLEMENTED, getattr(client, name))


def administration(client, nodes):
    offsets = client.GetMemberOffsets()
    expect((offsets.header.code, offsets.leader.server, len(offsets.followers)),
           (200, f'{nodes[0].id}@{nodes[0].at("grpc")}', 2))
    assert offsets.leader.offset > 0 and all(peer.offset > 0 for peer in offsets.followers)
    header = Client(nodes[1]).GetMemberOffsets().header
    expect((header.code, header.reserved), (301, str(nodes[0].id)))
    applied = client.GetAppliedIndex()
    assert applied.header.code == 200 and applied.is_leader and applied.applied_index > 0
    until('a snapshot', lambda: client.CreateSnapshot().type == admin.CreateSnapshot.SUCCESS)
    until('a truncation',
          lambda: client.TruncatePrefix(firstIndexKept=2).type == admin.TruncatePrefix.SUCCESS)
    expect(client.TruncatePrefix(firstIndexKept=2**50).type, admin.TruncatePrefix.FAILED)


def check_health(client, service=''):
    request = health.HealthCheckRequest(service=service).SerializeToString()
    return health.HealthCheckResponse.FromString(
        client.raw('/grpc.health.v1.Health/Check', request)).status


def standard_services(client):
    serving = health.HealthCheckResponse.SERVING
    expect((check_health(client), check_health(client, 'goblin.proto.KVStore')), (serving,) * 2)
    fails(Status.NOT_FOUND, check_health, client, 'goblin.proto')
    responses = client.channel.unary_stream('/grpc.health.v1.Health/Watch')(b'')
    expect(health.HealthCheckResponse.FromString(next(responses)).status, serving)
    responses.cancel()
    for version in ('v1', 'v1alpha'):
        request = reflection.ServerReflectionRequest
        call = client.channel.stream_stream(
            f'/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo',
            request.SerializeToString, reflection.ServerReflectionResponse.FromString)
        services, symbol, name, missing, extensions = call(iter([
            request(list_services=''), request(file_containing_symbol='goblin.proto.KVStore.Put'),
            request(file_by_filename='goblin_kv.proto'),
            request(file_containing_symbol='goblin.proto.Put.Nothing'),
            request(all_extension_numbers_of_type='goblin.proto.Put.Request')]))
        assert 'goblin.proto.KVStore' in [s.name for s in services.list_services_response.service]
        expect(symbol.file_descriptor_response, name.file_descriptor_response)
        file, = symbol.file_descriptor_response.file_descriptor_proto
        expect(descriptor_pb2.FileDescriptorProto.FromString(file).package, 'goblin.proto')
        expect(missing.error_response.error_code, 5)
        assert extensions.HasField('all_extension_numbers_response')


def bad_input(client, node):
    before = client.Connect().header.latestVersion
    put = '/goblin.proto.KVStore/Put'
    for key in (b'', b'k' * 4097, b'\xffgb/x'):
        for call in (client.Put, client.Get, client.Delete):
            bad(call(entry={'key': key}))
    for response in (client.Put(), client.Get(), client.Delete(), client.GenerateKV(),
                     client.Put(entry={'key': b'k', 'udfMeta': {'strField': ['x' * 4096]}}),
                     client.Transaction(entries=[{}]), client.Transaction(preconds=[{}]),
                     client.Transaction(entries=[write(b'k', b''), read(b'')]),
                     client.ExeBatch(entries=[read(b'k')] * 4097),
                     kv.Put.Response.FromString(client.raw(put, b'\x12\x08\n\x01k:\x03\x12\x01\xff'))):
        bad(response)
    fails(Status.RESOURCE_EXHAUSTED, client.Put, entry={'key': b'k', 'value': bytes(4 * MIB)})
    fails(Status.RESOURCE_EXHAUSTED, client.raw, '/goblin.proto.KVStore/ExeBatch', b'\x12\0' * MIB)
    fails(Status.INTERNAL, client.raw, put, b'\x12\x7f')
    fails(Status.INTERNAL, client.raw, put, b'\x7b' * 100000)  # groups in groups
    fails(Status.INTERNAL, client.raw, put, b'\x7b' * 1000, compression=grpc.Compression.Gzip)
    fails(Status.UNIMPLEMENTED, client.raw, '/no.Such/Method', b'')
    for messages in ([], [b'', b'']):
        fails(Status.INTERNAL, client.channel.stream_unary(put), iter(messages))
    with socket.create_connection(('127.0.0.1', node.ports['grpc']), PATIENCE_S) as plain:
        plain.sendall(b'GET / HTTP/1.1\r\nHost: test\r\n\r\n')
        expect(plain.recv(100), b'')
    expect(client.Connect().header.latestVersion, before)


def gives_no_route(client):
    response = client.Router()
    expect((response.header.code, response.HasField('routeInfo')), (kv.GENERAL_ERROR, False))


def removed_node(client, nodes):
    old = client.route().version
    nodes[0].program.insist('cluster', 'remove', '--server', nodes[0].at('http'), nodes[2].id)
    assert Client(nodes[1]).route().version > old
    gives_no_route(Client(nodes[2]))


def without_quorum(client, nodes):
    nodes[1].end(signal.SIGKILL)  # the only other voter
    try:
        code = client.Put(entry={'key': b'lost'}, timeout=0.5).header.code
        expect(code, kv.GENERAL_ERROR)
    except grpc.RpcError as error:
        expect(error.code(), Status.DEADLINE_EXCEEDED)
    gives_no_route(client)


def access(node, work):
    def load(name):
        with open(f'{work}/{name}', 'rb') as file:
            return file.read()

    def connect(token, certificate='node'):
        pair = (load(f'{certificate}.key'), load(f'{certificate}.pem')) if certificate else ()
        return Client(node, grpc.ssl_channel_credentials(load('ca.pem'), *pair),
                      [('authorization', f'Bearer {token}')] if token else [])
    reader, writer, administrator = map(connect, TOKENS.values())
    for stranger in (connect(TOKENS['admin'], None), connect(TOKENS['admin'], 'other'), Client(node)):
        fails(Status.UNAVAILABLE, stranger.Connect)
    for stranger in (connect(None), connect('x' * 20)):
        fails(Status.UNAUTHENTICATED, stranger.Get, entry={'key': b'k'})
        expect(check_health(stranger), health.HealthCheckResponse.SERVING)
    writer.put(b'k', b'v')
    ok(reader.Transaction(entries=[read(b'k')]))
    for call in (reader.Put, reader.Delete, reader.GenerateKV, writer.CreateSnapshot):
        fails(Status.PERMISSION_DENIED, call)
    for call in (reader.Transaction, reader.ExeBatch):
        fails(Status.PERMISSION_DENIED, call, entries=[read(b'k'), remove(b'k')])
    expect(administrator.get(b'k').value, b'v')
    administrator.CreateSnapshot()

    def fill():
        for i in range(256):
            writer.Put(entry={'key': b'fill%d' % i, 'value': bytes(2 * MIB)})
    fails(Status.RESOURCE_EXHAUSTED, fill)
    ok(writer.Delete(entry={'key': b'fill0'}))

    with open(f'{work}/tokens', 'w', encoding='utf-8') as file:
        file.write(f'write {TOKENS["read"]}\n')
    node.send(signal.SIGHUP)

    def may_write():
        try:
            return reader.put(b'k', b'w')
        except grpc.RpcError:
            return False
    until('the new tokens', may_write)


def test_every_call():
    with steady_cluster(Program(GOBLIN), WORK) as nodes:
        client = Client(nodes[0])
        for test, *arguments in (
                (single_keys,), (conditions,), (metadata_conditions,), (transfers,), (retries,),
                (deletes_reach_watches_from_any_version,), (compression,),
                (cancellations_spare_other_calls,),
                (watches,), (standard_services,), (bad_input, nodes[0]), (long_values,),
                (too_long_for_grpc, nodes[0]), (slow_watcher, nodes[0]), (administration, nodes),
                (followers_and_routes, nodes), (removed_node, nodes), (without_quorum, nodes)):
            begun = time.monotonic()
            test(client, *arguments)
            print(f'ok {test.__name__} ({time.monotonic() - begun:.1f} s)', flush=True)


def test_access():
    with secure_node(Program(GOBLIN), WORK) as node:
        access(node, WORK)
