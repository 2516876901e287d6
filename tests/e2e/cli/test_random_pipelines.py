"""No pipeline of valid and faulty commands ends the server, or keeps its connection open.

The fuzzers cover each parser alone. This test covers the sessions around them, which join Redis
commands, discard refused values and stream long ones. Each client sends a random pipeline in random
parts, sometimes cuts it short, and then ends its input. The server must close the connection, and
still serve afterwards. A development build also asserts at its stop that all memory was given back.

GOBLIN_SEED chooses the pipelines.
"""
import contextlib
import os
import random
import select
import socket
import struct

import launch

SEED = int(os.environ.get("GOBLIN_SEED", 1))
CLIENTS = 1500
KEYS = b"a", b"b", b"c", b"d"
NUMBERS = b"0", b"1", b"-1", b"100", b"9223372036854775807", b"x", b""
SHORT_SIZES = 0, 1, 5, 300
LONG_SIZES = 5000, 60000, 70000, 250000, 300000, 1100000  # around each limit of a buffer or value
# K is a key, V a value, N a number and S a script.
REDIS_COMMANDS = """MULTI,EXEC,DISCARD,WATCH K,UNWATCH,RESET,SELECT N,HELLO 3,PING,SET K V,SET K V EX N,SET K V GET,GET K,
    MSET K V K V,MGET K K,DEL K K,INCR K,APPEND K V,EXPIRE K N,HSET K V V,HGETALL K,SADD K V,SPOP K N,
    ZADD K N V,ZRANGE K N N,RENAME K K,KEYS *,SCAN N,DBSIZE,FLUSHDB,GETRANGE K N N,GETDEL K,ECHO V,WAIT 0 1,
    EVAL S 1 K,AUTH K""".split(",")
SCRIPT = b'return(redis.call("incr",KEYS[1]))'
# The length of the extras of each binary opcode that has some, and the opcodes with a value.
EXTRAS = {1: 8, 2: 8, 3: 8, 5: 20, 6: 20, 0x11: 8, 0x15: 20, 0x1c: 4, 0x1d: 4}
HAS_VALUE = 1, 2, 3, 0x0e, 0x0f, 0x11, 0x19, 0x7f


def value(rng):
    return b"v" * rng.choice(LONG_SIZES if rng.random() < 0.05 else SHORT_SIZES)


def redis_command(rng, pattern):
    choices = {"K": KEYS, "N": NUMBERS, "S": [SCRIPT]}
    words = [value(rng) if word == "V" else rng.choice(choices.get(word, [word.encode()])) for word in pattern.split()]
    fault = rng.random()
    if fault < 0.1:
        words[0] += bytes([rng.choice([0, 1, 9, 13, 127, 200])])
    elif fault < 0.15:
        words.append(rng.choice(NUMBERS))
    elif fault < 0.2:
        words.pop()
    if rng.random() < 0.4 and sum(map(len, words)) < 60000:
        quoted = [word if word and rng.random() < 0.9 else b"'%b'" % word for word in words]
        return rng.choice([b"", b"", b"", b" "]) + b" ".join(quoted) + rng.choice([b"\r\n", b"\n"])
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


def redis_transaction(rng):
    patterns = [rng.choice(REDIS_COMMANDS)]
    if rng.random() < 0.4:
        patterns = ["MULTI", *rng.choices(REDIS_COMMANDS, k=rng.randrange(3)), "EXEC"]
    if rng.random() < 0.5:
        patterns.insert(0, "MSET K V K V")  # a batch, which the next transaction can join
    return b"".join(redis_command(rng, pattern) for pattern in patterns)


def text_command(rng):
    key = rng.choice(KEYS if rng.random() < 0.7 else [b"k" * 300, b"a\0b"])
    data, kind = value(rng), rng.random()
    if kind < 0.3:
        verb, end = rng.choice([b"set", b"add", b"append"]), rng.choice([b"\r\n"] * 19 + [b"xx"])
        return b"%b %b 0 %b %d\r\n%b%b" % (verb, key, rng.choice(NUMBERS), len(data), data, end)
    if kind < 0.45:
        return b"ms %b %d %b\r\n%b\r\n" % (key, len(data), rng.choice([b"", b"q", b"Tx", b"MA", b"I C5"]), data)
    if kind < 0.7:
        others = [b"q" * 99] * rng.choice([0, 0, 0, 30, 900, 4000])
        return b" ".join([rng.choice([b"get", b"gat 5"]), *KEYS[:2], key, *others]) + b"\r\n"
    return rng.choice([b"mg %b v", b"md %b", b"ma %b N0", b"incr %b 1", b"touch %b 5", b"delete %b", b"x%b"]) % key + b"\r\n"


def binary_command(rng):
    opcode = rng.choice([0, 4, 9, 0x0c, *EXTRAS, *HAS_VALUE])
    extras, key = bytes(EXTRAS.get(opcode, 0)), rng.choice(KEYS)
    body = extras + key + (value(rng) if opcode in HAS_VALUE else b"")
    return struct.pack(">BBHBBHIIQ", 0x80, opcode, len(key), len(extras), 0, 0, len(body), 0, 0) + body


def exchange(rng, address, pipeline):
    """Sends `pipeline` in random parts and reads meanwhile, until the server closes the connection."""
    ends = sorted({len(pipeline), *(rng.randint(1, len(pipeline)) for _ in range(rng.randrange(4)))})
    sent = 0
    with socket.create_connection(address, 60) as client:
        client.setblocking(False)
        with contextlib.suppress(ConnectionError):  # the server may close at a protocol error
            while True:
                readable, writable, _ = select.select([client], [client] if ends else [], [], 60)
                assert readable or writable, f"no progress with {pipeline[:500]}"
                if readable and not client.recv(1 << 20):
                    return
                if writable:
                    sent += client.send(pipeline[sent:ends[0]])
                    ends = [end for end in ends if end > sent]
                    if not ends:
                        with contextlib.suppress(OSError):  # the server has reset the connection
                            client.shutdown(socket.SHUT_WR)


def play(protocol, generators, probe, reply, *options):
    with launch.scratch("pipelines") as d, launch.Server.serve(
            d, "--store", f"{d}/store", "--store-size", "128M", "--max-value", "1M", f"--{protocol}", "127.0.0.1:0",
            *options) as server:
        address, rng = ("127.0.0.1", server.ports[protocol]), random.Random(SEED)
        for number in range(CLIENTS):
            generate = rng.choice(generators)
            pipeline = b"".join(generate(rng) for _ in range(rng.randint(2, 15)))
            if rng.random() < 0.2:
                pipeline = pipeline[:rng.randint(1, len(pipeline))]
            exchange(rng, address, pipeline)
            assert server.poll() is None, f"seed {SEED}, client {number}: {server.describe_end()}"
        with socket.create_connection(address, 60) as client:
            client.sendall(probe)
            assert client.makefile("rb").readline() == reply


def test_redis():
    play("redis", [redis_transaction], b"SET last 1\r\n", b"+OK\r\n", "--memory", "32M")


def test_redis_with_joined_transactions():
    play("redis", [redis_transaction], b"SET last 1\r\n", b"+OK\r\n", "--durability", "written")


def test_memcached():
    play("memcache", [text_command, text_command, binary_command], b"set last 0 0 1\r\n1\r\n", b"STORED\r\n")
