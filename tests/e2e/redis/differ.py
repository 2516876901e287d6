"""Random commands get the same replies from Goblin as from a peer,
which is Valkey or Redis 7.0. `normal` removes only what Redis leaves open: orders and elapsed time."""
import contextlib
import os
import pathlib
import random
import re
import subprocess

from generate import CALLS, Generator
from generate_large import LargeGenerator
from resp import FAR_MS, Client, Reply
from launch import reserved_port, until
from testbed import need_tools, skip

STEPS = 400
LARGE_STEPS = 60
UNORDERED = {"KEYS": 1, "SMEMBERS": 1, "SUNION": 1, "SINTER": 1, "SDIFF": 1, "SPOP": 1, "HKEYS": 1, "HVALS": 1,
             "HGETALL": 2}
SCANS = {"SCAN": 1, "SSCAN": 1, "HSCAN": 2, "ZSCAN": 2}
FLUSHES = ("FLUSHDB", "FLUSHALL")
SERVERS = [[], ["--store-mode", "volatile"], ["--index", "packed", "--store-mode", "store", "--durability", "written"]]
FIXED = """HELLO 4; HELLO x; HELLO 2 x; AUTH a; AUTH default a; AUTH a b; AUTH a b c; CLIENT; CLIENT ID x; SCRIPT
EVAL return -1; EVAL return 1; EVAL return x; SCRIPT FLUSH x; SCRIPT LOAD return; SCRIPT LOAD (
EVALSHA 63143B6F8007B98C53CA2149822777B3566F9241 0; SCRIPT EXISTS 63143b6f8007b98c53ca2149822777b3566f9241 x
SCRIPT FLUSH; EVAL_RO redis.call('DEL','k') 0; MULTI; EXEC x; EXEC; MEMORY USAGE none; MEMORY USAGE k x; SPOP none
SADD one a; SPOP one 1 2; SPOP one; RANDOMKEY; SET k v; RANDOMKEY; SCAN x; SCAN 0 COUNT 0; SCAN 0 COUNT; CLUSTER INFO
COMMAND GETKEYS EVAL s 1 k a; COMMAND GETKEYS PING a; COMMAND GETKEYS NOSUCH a; COMMAND GETKEYS GET a b
COMMAND INFO nosuch; CONFIG GET DATAB*; SLOWLOG GET; SLOWLOG GET x; SLOWLOG GET -2; SLOWLOG GET -1
SLOWLOG GET 1 2; SLOWLOG LEN; LATENCY LATEST; MULTI; SELECT 1; RESET; GET k"""
FIXED_VALKEY = """EVALSHA x 0; MULTI; MULTI; EXEC; MULTI; WATCH k; EXEC; CLIENT SETINFO a b; ZADD y -0 a; ZSCORE y a
ZADD y 0x10 a; ZADD y 1e-400 a; ZCOUNT y ( 1e999; INCRBYFLOAT n 0x10; """


def sort_groups(reply, size):
    return Reply(reply.kind, sorted(reply.body[i:i + size] for i in range(0, len(reply.body), size)))


def normal(command, reply):
    if command[0] == "EVAL" and command[1] in CALLS:
        command = command[3:]
    name = command[0]
    if reply.kind == "-":  # Redis 7.0 also names the script
        return "-", re.sub(rb" script: [0-9a-f]{40}, on ", b" script: on ", reply.body)
    if isinstance(reply.body, list) and name in UNORDERED:
        return sort_groups(reply, UNORDERED[name])
    if isinstance(reply.body, list) and name in SCANS:
        size = 1 if {"NOVALUES", "NOSCORES"} & set(command) else SCANS[name]
        return reply.kind, reply.body[0], sort_groups(reply.body[1], size)
    if reply.kind == ":" and name in ("TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"):
        ms = int(reply.body) * (1 if name[0] == "P" else 1000)
        return About(ms) if 0 < ms < FAR_MS else reply
    return reply


class About(int):
    """A time that depends on when a command ran. Those in the test differ by a day or more."""

    def __eq__(self, other):
        return isinstance(other, About) and abs(self - other) < 60000


def replies(client, commands):
    """Returns pairs of a command and its reply, also for the commands within an EXEC."""
    client.send(*commands)
    found, queued = [], []
    for command in commands:
        reply = client.read_typed()
        if command == ["EXEC"] and isinstance(reply.body, list):
            found += [(command, len(reply.body)), *((c, normal(c, r)) for c, r in zip(queued, reply.body))]
        else:
            found.append((command, normal(command, reply)))
        queued = [*queued, command] if reply == ("+", b"QUEUED") else []
    return found


def differences(clients, commands):
    ours, theirs = (replies(client, commands) for client in clients)
    return [f"{[repr(word)[:70] for word in command[:20]]}\n  Goblin: {got!r:.400}\n  peer:   {wanted!r:.400}"
            for (command, got), (_, wanted) in zip(ours, theirs) if not got == wanted]


def fixed_commands(is_valkey):
    lines = (pathlib.Path(__file__).parent / "scripts.txt").read_text().splitlines()
    lines = lines if is_valkey else lines[:lines.index("valkey")]
    scripts = [line.replace("\\n", "\n") if line.startswith("#!") else line
               for line in lines if line != "valkey" and not line.startswith("# ")]
    text = FIXED_VALKEY * is_valkey + "FLUSHALL;" + FIXED
    return [*(["EVAL", script, 1, "k", 5] for script in scripts), *map(str.split, text.replace("\n", ";").split(";"))]


def without_inner_flushes(commands):
    """A cluster refuses these commands within MULTI and scripts."""
    def flushes(command):
        return (command[3:] if command[0] == "EVAL" else command)[:1] in [[name] for name in FLUSHES]
    return [c for c in commands if not flushes(c) or c[0] != "EVAL" and ["MULTI"] not in commands]


def run_seed(ports, seed, is_valkey, adapt):
    """Returns the first differences."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(Client(port))) for port in ports]
        for client in clients:
            client.pipeline(["HELLO", 2 + seed % 2], ["FLUSHALL"])
        generator = Generator(random.Random(seed), is_valkey)
        for _ in range(STEPS):
            commands = adapt(generator.step())
            if found := differences(clients, commands):
                return [found[0], f"  among {[[repr(word)[:24] for word in c] for c in commands]}"]
        large = LargeGenerator(random.Random(seed))
        steps = [adapt(large.step()) for _ in range(LARGE_STEPS if seed % 3 == 0 else 0)]
        for commands in [["SELECT", seed % 2], ["FLUSHALL"]], *steps, large.listings():
            if found := differences(clients, commands):
                return found[:1]
        return differences(clients, [["SELECT", 0], ["FLUSHALL"], *fixed_commands(is_valkey)])


@contextlib.contextmanager
def start_peer(peer, directory):
    """Yields its port."""
    with reserved_port() as port, contextlib.ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(
            [peer, "--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--save", "",
             "--slowlog-log-slower-than", "-1"], stdout=subprocess.DEVNULL))
        stack.callback(process.kill)
        until(lambda: Client(port), peer, ignore=(OSError,)).close()
        yield port


def run_seeds(ports, seeds, peer, adapt=list):
    """Returns how many of them differ."""
    is_valkey = b"Valkey" in subprocess.check_output([peer, "--version"])
    failures = 0
    for seed in seeds:
        if found := run_seed(ports, seed, is_valkey, adapt):
            failures += 1
            print(f"seed {seed}:", *found, sep="\n")
    return failures


def need_peer():
    """Returns REDIS_PEER, or Debian's Redis."""
    peer = os.environ.get("REDIS_PEER", "redis-server")
    need_tools(peer)
    version = subprocess.check_output([peer, "--version"], text=True).strip()
    if not version.startswith("Valkey") and "v=7.0." not in version:
        skip(f"the replies are not those of {version}")
    return peer


def chosen_seeds(default_count):
    first = int(os.environ.get("GOBLIN_SEED", 1))
    return range(first, first + int(os.environ.get("GOBLIN_DIFFER_SEEDS", default_count)))
