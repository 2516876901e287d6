"""One read or write by each protocol, for the histories of test_cluster_chaos.py.

Each returns (outcome, value, version). It reads if `value` is None.
"""
import grpc

import goblin_kv_pb2 as kv
from history import OK, REFUSED, UNKNOWN

TIMEOUT_S = 0.5
GRPC_ATTEMPTS = 3


def refusal(text):
    """The outcome of a write that was answered with this error."""
    if b'outcome of the write is unknown' in text:
        return UNKNOWN
    assert any(word in text for word in (b'unavailable', b'overloaded', b'not the leader')), text
    return REFUSED


def by_http(node, key, value):
    status, body, headers = node.request('GET' if value is None else 'PUT', '/' + key, value,
                                         timeout=TIMEOUT_S)
    if status == 404 and value is None:
        return OK, None, 0
    if status >= 300:
        return refusal(body), value, None
    return OK, value or body, int(headers['ETag'].strip('"').split('-')[0], 16)


def by_memcached(node, key, value):
    with node.memcache(TIMEOUT_S) as client:
        if value is None:
            return (OK, *client.get_all([key]).get(key, (None, 0)))
        line = client.ask(b'ms %s %d c\r\n%s' % (key.encode(), len(value), value))
    return (OK, value, int(line[4:])) if line.startswith(b'HD c') else (refusal(line), value, None)


class Grpc:
    """Follows leader hints, and repeats writes under one identity: they must apply only once."""

    def __init__(self, nodes, name, rng):
        options = [('grpc.enable_http_proxy', 0), ('grpc.initial_reconnect_backoff_ms', 100),
                   ('grpc.max_reconnect_backoff_ms', 100), ('grpc.use_local_subchannel_pool', 1)]
        self.channels = {node.id: grpc.insecure_channel(node.at('grpc'), options) for node in nodes}
        self.name, self.rng, self.serial = name, rng, 0

    def attempt(self, number, key, value, metadata):
        """The response, or None if the call failed."""
        types = kv.Get if value is None else kv.Put
        entry = {'key': key.encode(), **({} if value is None else {'value': value})}
        call = self.channels[number].unary_unary(
            f'/goblin.proto.KVStore/{types.DESCRIPTOR.name}', types.Request.SerializeToString,
            types.Response.FromString)
        try:
            return call(types.Request(entry=entry), timeout=TIMEOUT_S, metadata=metadata)
        except grpc.RpcError as error:
            assert error.code() in (grpc.StatusCode.UNAVAILABLE,
                                    grpc.StatusCode.DEADLINE_EXCEEDED), error
            return None

    def by_grpc(self, node, key, value):
        self.serial += 1
        metadata = [('goblin-client-id', self.name), ('goblin-serial', str(self.serial))]
        if value is None:
            metadata = self.rng.choice(([], [('goblin-any-node', '1')]))
        number, outcome = node.id, REFUSED
        for _ in range(GRPC_ATTEMPTS):
            response = self.attempt(number, key, value, metadata)
            number = self.rng.choice(list(self.channels))
            if response is None or response.header.code == kv.GENERAL_ERROR:
                outcome = UNKNOWN
            elif response.header.code == kv.NOT_LEADER:
                number = int(response.header.leaderHint or 0) or number
            else:
                assert response.header.code == kv.OK, response
                if response.result.code == kv.KEY_NOT_EXIST:
                    return OK, None, 0
                return OK, value or response.result.value, response.result.version
        return outcome, value, None
