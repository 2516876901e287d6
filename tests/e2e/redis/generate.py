"""Random Redis commands on a few keys, often with untidy arguments."""
from resp import FAR_MS

# In a form, a small letter stands for a kind of argument. Parts after `/` are each added or not.
FORMS = """
GET s; GETDEL s; STRLEN s; GETSET s v; SETNX s v; SETEX s d v; PSETEX s d v; APPEND s v; GETRANGE s i i
SET s v; SET s n; SET s f; SET s v / NX / XX / GET / KEEPTTL / EX d / PXAT 4102444800499; SET s v / PX d / EXAT 0 / GET
GETEX s / PERSIST / EX 100000000 / PXAT 1 / EXAT 4102444801 / NX; SETRANGE s o v; MGET s / k / s; MSET s v / s v / s n
MSETNX s v / s v / k v; INCR s; DECR s; INCRBY s n; DECRBY s n; INCRBYFLOAT s f
DEL k / k; UNLINK k; EXISTS k / k / k; TOUCH k / k; TYPE k; RENAME k k; RENAMENX k k; COPY k k / DB b / REPLACE
EXPIRE k d / NX / XX; PEXPIRE k d; EXPIREAT k e / NX / XX / GT / LT; PEXPIREAT k t / GT / LT / XX; PERSIST k
TTL k; PTTL k; EXPIRETIME k; PEXPIRETIME k; DBSIZE; KEYS g; SELECT b; SCAN 0 COUNT 1000 / MATCH g / TYPE y
HSET h m v / m n / m f; HSET h m n m f; HSETNX h m v; HMSET h m v / m v; HGET h m; HMGET h m / m / m; HGETALL h
HDEL h m / m; HEXISTS h m; HLEN h; HKEYS h; HVALS h; HINCRBY h m n; HINCRBYFLOAT h m f; HSTRLEN h m
HSCAN h 0 COUNT 1000 / MATCH g; HMGET h m m m m m m m m m m m m m
SADD u m / m / n; SADD u m m m m m m m; SREM u m / m; SMEMBERS u; SISMEMBER u m; SMISMEMBER u m / m; SCARD u
SPOP u p; SMOVE u u m; SUNION u / u; SINTER u u / u; SDIFF u u / u; SUNIONSTORE u u / u; SINTERSTORE u u u
SDIFFSTORE u u u; SSCAN u 0 COUNT 1000 / MATCH g
ZADD z c m / c m / c m; ZADD z c m c m c m; ZADD z a c m / c m; ZADD z a a c m; ZREM z m / m; ZSCORE z m; ZMSCORE z m m
ZINCRBY z c m; ZCARD z; ZCOUNT z r r; ZRANK z m; ZREVRANK z m; ZRANGE z i i / REV / WITHSCORES / LIMIT i i
ZRANGE z r r BYSCORE / REV / WITHSCORES / LIMIT i i; ZREVRANGE z i i / WITHSCORES; ZSCAN z 0 COUNT 1000 / MATCH g
ZRANGEBYSCORE z r r / WITHSCORES / LIMIT i i; ZREVRANGEBYSCORE z r r / WITHSCORES / LIMIT i i
ZREMRANGEBYSCORE z r r; ZREMRANGEBYRANK z i i; ZADD NAMES 0 m 0 m; ZRANGE NAMES l l BYLEX / REV / LIMIT i i / WITHSCORES
PING / v; ECHO v; CLIENT SETNAME m; CLIENT GETNAME; COMMAND GETKEYS MSET k v / k v; ACL WHOAMI; UNWATCH
"""
# Redis 7.0 lacks these, or Valkey has changed them since.
VALKEY_FORMS = """
ZRANK z m / WITHSCORE / m; HSCAN h 0 COUNT 1000 / NOVALUES / NOSCORES; ZSCAN z 0 COUNT 1000 NOSCORES; ZADD z f m; ZINCRBY z f m
CLIENT SETINFO LIB-NAME m; SCAN 0 COUNT 1000 TYPE m; HINCRBYFLOAT h m INF; SELECT n; SSCAN NONE n; GETEX s / EX d / PXAT t
SET s v / PXAT t / EXAT e / NX / GET
"""
ARGUMENTS = {
    "s": ["s1", "s2", "", b"\xffrd\x01s1"], "h": ["h1", "h[2"], "u": ["u1", "u2", "u 3"], "z": ["z1", "z\r\n"],
    "v": ["", "a", "value", b"\0\r\n\xff", "x" * 300, "y" * 3000, "z" * 40000],
    "m": ["a", "b", "ab", "", "1", "-7", "20", "a b", b"\xff"],
    "n": [0, 1, -1, 7, 1000, 2**63 - 1, -2**63, 2**63, "01", "+1", "-0", " 1", "1 ", "1.0", ""],
    "f": [0.1, -2.5, 3, "1e3", "1e-7", "1.25e-3", "1e30", "12345678901234567890", ".5", "5.", " 1", "nan", "x", "",
          "1e5000", "3.0000001", "123456.7890123"],
    "c": [0, 1, 1, 2, -3, 1.5, -0.25, 100, "inf", "-inf", "+inf", "nan", "x"],
    "r": [0, 1, 2, "(1", "(2", 1.5, -3, 1000, "-inf", "-inf", "+inf", "+inf", "(inf", "x", "nan"],
    "l": ["-", "-", "+", "+", "[a", "(a", "[b", "(ab", "[", "a", "+a"],
    "i": [0, 0, 1, 2, 5, -1, -1, -2, -100, 100, 2**40, "x"], "o": [0, 1, 5, 5000, -1, 2**29, "x"],
    "d": [10**8, 10**8, 10**9, 0, -1, 2**63 - 1, "x", 1.5],
    "t": [FAR_MS, FAR_MS + 499, FAR_MS + 1500, 1, 0, -5, "x"],
    "e": [FAR_MS // 1000, FAR_MS // 1000 + 1, 1, 0, 2**63 - 1, -2**63],
    "g": ["*", "?1", "[a-s]*", "[^u]?", "*\\[*", "a*b", "*[", "h[[]2", "[z-a]", "\\", "??*", "[]a]", "*1*"],
    "a": ["NX", "XX", "GT", "lt", "CH", "INCR"], "b": [0, 0, 0, 0, 1, 15, 16, -1, "x"],
    "y": ["string", "HASH", "set", "zset", "list"], "p": [0, 1000, -1, "x"],
}
ARGUMENTS["k"] = [key for kind in "shuz" for key in ARGUMENTS[kind]]
# With fewer arguments, their replies would be random or would differ in their steps.
# With more, those of the ranks differ between the peers.
KEEP_WHOLE = {"SPOP", "SCAN", "HSCAN", "SSCAN", "ZSCAN", "COMMAND", "CLIENT", "ACL", "ZRANK", "ZREVRANK"}
NOT_IN_SCRIPTS = {"CLIENT", "ACL", "UNWATCH"}
CALLS = ["return redis.pcall(unpack(ARGV))", "return redis.call(unpack(ARGV))",
         "redis.setresp(3) return redis.pcall(unpack(ARGV))"]


class Generator:
    def __init__(self, rng, is_valkey):
        self.rng = rng
        text = FORMS + VALKEY_FORMS * is_valkey
        self.forms = [form.split("/") for form in text.replace("\n", ";").split(";") if form.strip()]

    def argument(self, word):
        if word in "shuz" and self.rng.random() < 0.1:
            word = "k"
        return self.rng.choice(ARGUMENTS.get(word, [word]))

    def command(self):
        rng = self.rng
        start, *parts = rng.choice(self.forms)
        chosen = [part for part in rng.sample(parts, len(parts)) if rng.random() < 0.35]
        command = [self.argument(word) for word in " ".join([start, *chosen]).split()]
        luck = rng.random()
        if luck < 0.04 and command[0] not in KEEP_WHOLE:
            return command[:rng.randint(1, len(command))] if luck < 0.02 else [*command, "extra"]
        if luck > 0.9 and command[0] not in NOT_IN_SCRIPTS:
            return ["EVAL", rng.choice(CALLS), 0, *command]
        return command

    def step(self):
        """Returns a few commands that leave no transaction open."""
        rng = self.rng
        luck = rng.random()
        if luck < 0.01:
            return [rng.choice((["FLUSHDB"], ["FLUSHALL", "async"], ["FLUSHDB", "x"], ["EXEC"], ["DISCARD"]))]
        commands = [self.command() for _ in range(rng.randint(1, 6))]
        if luck > 0.2:
            return commands
        before = [["WATCH", self.argument("k"), self.argument("k")], self.command()] if luck < 0.1 else []
        return [*before, ["MULTI"], *commands, ["EXEC" if rng.random() < 0.9 else "DISCARD"]]
