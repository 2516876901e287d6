"""Generates random Redis commands for large hashes, sets and sorted sets.

differ.py sends these commands to Goblin and to a real Redis, and compares the replies. Goblin
changes a collection's stored form as it grows. A small one is compact: a single object. A large one
keeps most members in further objects, its tables, which have several classes of size. SIZES and
LENGTHS are chosen to move collections back and forth across such limits.

A key is a letter and 0 or 1: s is a set, h a hash, z a sorted set, and f a hash with a few long
values. step() returns the next commands, sometimes within MULTI. listings() returns the commands
that read all collections back.
"""

# Numbers of members: around the limits of order, of the compact form, and of the classes of tables.
SIZES = [1, 1, 1, 2, 5, 40, 127, 129, 511, 513, 1500, 4097, 9000]
LENGTHS = [0, 1, 8, 8, 60, 257, 3000, 5120, 5121, 17000, 140000, 1100000]


class LargeGenerator:
    def __init__(self, rng):
        self.rng = rng
        self.names = rng.choice([700, 3000, 30000])
        self.padding = "n" * rng.choice([0, 20, 90])
        self.scores = rng.choice([1, 7, 100000])

    def name(self):
        number = self.rng.randrange(self.names)
        return {0: "", 1: "long" * 80000}.get(number, f"{self.padding}{number}")

    def score(self):
        return (self.rng.randrange(self.scores) - self.scores // 2) / 2

    def many(self, *parts):
        return [part() for _ in range(self.rng.choice(SIZES)) for part in parts]

    def bound(self):
        return self.rng.choice([self.score(), self.score(), f"({self.score()}", "-inf", "+inf"])

    def ranks(self):
        first = self.rng.choice([0, -1, -50, self.rng.randrange(-self.names, self.names)])
        return first, first + self.rng.choice(SIZES) - 1

    def key(self, kind):
        return kind + self.rng.choice("0001")

    def change(self):
        rng, name, (s, h, z) = self.rng, self.name(), map(self.key, "shz")
        return rng.choice([["SADD", s, name], ["SREM", s, name], ["SMOVE", s, self.key("s"), name],
                           ["HSET", h, name, rng.randrange(999)], ["HSETNX", h, name, 1], ["HDEL", h, name],
                           ["HINCRBY", h, name, 1], ["ZINCRBY", z, self.score(), name], ["ZREM", z, name],
                           ["ZADD", z, "GT", "CH", self.score(), name], ["ZREMRANGEBYRANK", z, 0, 0]])

    def command(self):
        rng, name, (s, h, z), kind = self.rng, self.name, map(self.key, "shz"), self.rng.choice("shzf")
        algebra, field = rng.choice(["SUNION", "SINTER", "SDIFF"]), rng.randrange(9)
        limit = "LIMIT", rng.choice(SIZES) - 1, rng.choice(SIZES)
        return rng.choice([
            *[lambda: ["SADD", s, *self.many(name)], lambda: ["HSET", h, *self.many(name, self.score)],
              lambda: ["ZADD", z, "CH", *self.many(self.score, name)],
              lambda: ["HSET", "f0", field, rng.randbytes(rng.choice(LENGTHS))]] * 3,
            lambda: ["SREM", s, *self.many(name)], lambda: ["HDEL", h, *self.many(name)],
            lambda: ["ZREM", z, *self.many(name)], lambda: ["SMISMEMBER", s, *self.many(name)],
            lambda: ["HMGET", h, *self.many(name)], lambda: ["ZMSCORE", z, *self.many(name)],
            lambda: [rng.choice(["HDEL", "HGET", "HSTRLEN"]), "f0", field], lambda: ["HINCRBY", "f0", field, 1],
            lambda: [algebra, s, "s1"], lambda: [algebra + "STORE", self.key("s"), s, "s1"],
            lambda: ["ZRANK", z, name()], lambda: ["ZREVRANK", z, name()],
            lambda: ["ZRANGE", z, *self.ranks(), "WITHSCORES"], lambda: ["ZREVRANGE", z, *self.ranks()],
            lambda: ["ZCOUNT", z, self.bound(), self.bound()],
            lambda: [rng.choice(["ZRANGEBYSCORE", "ZREVRANGEBYSCORE"]), z, self.bound(), self.bound(), *limit],
            lambda: ["ZRANGE", z if self.scores == 1 else "none", rng.choice("([") + name(),
                     rng.choice("([") + name(), "BYLEX", *limit],
            lambda: ["ZREMRANGEBYRANK", z, *self.ranks()],
            lambda: ["ZREMRANGEBYSCORE", z, self.score(), f"({self.score()}"],
            lambda: ["COPY", kind + "0", kind + "1", "REPLACE"], lambda: ["RENAME", kind + "1", kind + "0"],
            lambda: rng.choice([["EXPIRE", self.key(kind), 900000], ["DEL", kind + "1"], ["DBSIZE"], ["KEYS", "*"]]),
        ])()

    def step(self):
        commands = [self.command() for _ in range(self.rng.choice([1, 1, 4]))]
        commands += [self.change() for _ in range(self.rng.choice([0, 5, 300]))]
        return [["MULTI"], *commands, ["EXEC"]] if self.rng.random() < 0.3 else commands

    @staticmethod
    def listings():
        return [command for n in "01" for command in (
            ["SMEMBERS", "s" + n], ["HGETALL", "h" + n], ["HGETALL", "f" + n], ["TTL", "s" + n], ["TTL", "z" + n],
            ["ZREVRANGE", "z" + n, 0, -1, "WITHSCORES"])]
