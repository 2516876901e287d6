"""Tests the limits and the isolation of Lua scripts (EVAL). differ.py checks what scripts return.

A script that exceeds its time or its memory must be stopped, and must then change nothing. A script
must not reach the host, or run commands that are forbidden in scripts. The server reuses its Lua
states, so the tests also check that a script's changes to the libraries are invisible to the next:
they run each of CHANGES, and compare the results of PROBES with those on a new server.

A script runs either on the loop, the thread that serves the connections, or on a worker thread.
Short scripts should stay on the loop. One that proves too long there moves to a worker, and must
still take effect only once. `site` is a temporary directory in which a test starts its server.
"""
import pathlib
import resource

from resp import Error, expect, expect_error, in_parallel, new_site
from launch import until

ENDLESS = [
    "while true do pcall(function() while true do end end) end",
    "local function spin() while true do end end while true do xpcall(spin, spin) end",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "while true do redis.call('INCR', KEYS[1] .. 'n') end",
    "while true do string.rep('', 2^31 - 1) end",
    "loadstring('local a ' .. ('if a' .. (' or a'):rep(150000) .. ' then end '):rep(2))",
    "redis.call('SADD', 'set', ('x'):rep(1e6)) local keys = {} for i = 1, 7000 do keys[i] = 'set' end "
    "while true do redis.call('SDIFF', unpack(keys)) end",
    "table.insert({}, -2^31 + 1, 1)",
]
SEARCHES = [
    "string.find(('a'):rep(9999), '.-.-.-.-b')",
    "for _ in ('a'):rep(99):gmatch(('a?'):rep(50) .. 'b') do end",
    "string.match(('a'):rep(300000), ('a?'):rep(300000))",
]
LONG = [
    "for i = 1, 1e7 do end",
    "coroutine.wrap(function() for i = 1, 1e7 do end end)()",
    "string.find(('a'):rep(200), '.-.-b')",
    "table.insert({}, -1e5, 1)",
    "local t = {1} for i = 1, 15 do t = {t, t} end cjson.encode(t)",
    "local s = ('x'):rep(1e6)",
]
LIBRARIES = "redis server math table cjson bit coroutine string getmetatable('')".split()
# Each adds redis.left, and must therefore not run in the environment that scripts share.
ADDITIONS = [
    "function redis.left(s) return type(s) end", "local t = redis t.left = type", "redis['left'] = type",
    "redis.call('PING') redis.left = type", "server.left = type", "_G['re' .. 'dis'].left = type",
    "loadstring('re' .. 'dis.left = type')()",
]
CHANGES = [
    *ADDITIONS, "pcall(function() left = 1 end)",
    *(f"{name}.left = 1" for name in LIBRARIES),
    "redis.call = redis.pcall", "math.pi = 3", "redis.LOG_DEBUG = tonumber('-0')",
    "local last for name in pairs(bit) do last = name end bit[last] = nil",
    "rawset(rawget(_G, 'math'), 1, 1)", "table.insert(_G['b' .. 'it'], 1)", "loadstring('table.left = 1')()",
    "coroutine.wrap(function() math.left = 1 end)()", "setmetatable(math, {})",
    "getmetatable('').__index.left = 1", "getmetatable('').__index = {}",
    *(f"{name}.left = 1 {name}.left = nil" for name in LIBRARIES), "pcall(function() _G.left = 1 end)",
    "for i = 1, 99 do math[i] = 1 end for i = 1, 99 do math[i] = nil end", "setmetatable(getmetatable(''), {})",
    "KEYS.left = 1 setmetatable(ARGV, {})", "pcall(rawset, _G, 'left', 1)", "redis.setresp(3)",
    "cjson.encode_number_precision(3)", "cjson.encode_sparse_array(true)", "cjson.encode_max_depth(1)",
    "cjson.decode_max_depth(1)", "cjson.encode_invalid_numbers(true)", "cjson.decode_invalid_numbers(false)",
    "collectgarbage('setpause', 900)", "collectgarbage('setstepmul', 1)", "collectgarbage('stop')",
]
# Each describes a part of what a script finds. The last makes the server close its Lua state.
PROBES = [
    # This one runs in the shared environment.
    "return select(2, pcall(function() redis.left('') end)) .. select(2, pcall(function() return left end)) .. "
    "tostring(pcall(function() redis.call('ABSENT') end)) .. tostring(math.left) .. tostring(KEYS.left)",
    "local all = ('').len('') .. tostring(redis.call == redis.pcall) .. tostring(redis.call('GET', 'absent')) "
    f"for _, t in ipairs{{_G, KEYS, ARGV, {', '.join(LIBRARIES)}}} do all = all .. type(getmetatable(t)) "
    "for k, v in pairs(t) do all = all .. k .. (tonumber(v) or type(v)) end end return redis.sha1hex(all)",
    # A table keeps the slots of removed names, and their effect on the order of later ones.
    f"local all = '' for _, t in ipairs{{_G, {', '.join(LIBRARIES)}}} do all = all .. tostring(pcall(next, t, 'left')) "
    "if t ~= _G then t[3], t[2], t.a, t.b = 1, 1, 1, 1 for k in pairs(t) do all = all .. k end end end return all",
    "return cjson.encode{{1 / 3}, cjson.decode('[[0x1]]'), {pcall(cjson.encode, {[99] = 1})}, {pcall(cjson.encode, 1 / 0)}}",
    "local weak = setmetatable({{}}, {__mode = 'v'}) while weak[1] do local t = {} end "
    "return collectgarbage('setpause', 100) .. ' ' .. collectgarbage('setstepmul', 100)",
]
GREEDY = [
    "local t = {} while true do pcall(function() t[#t + 1] = ('x'):rep(9999) .. #t end) end",
    "local t = {('x'):rep(1000)} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
    "return cjson.decode('[' .. ('[],'):rep(200000) .. '1]')",
    "return ('x'):rep(2^30)",
]


def expect_stopped(site, scripts, reason):
    def run(key, script):
        client = site.connect()
        client("SET", key, "before")
        sha = client("SCRIPT", "LOAD", "redis.call('SET', KEYS[1], 'half') " + script)  # so that it starts on the loop
        expect_error(client("EVALSHA", sha, 1, key), reason)
        expect(client.pipeline(["MGET", key, f"{key}n"], ["EVAL", "return 1", 0]), [[b"before", None], 1])
    in_parallel(*(lambda pair=pair: run(*pair) for pair in enumerate(scripts)))


def test_a_script_that_does_not_end_is_stopped_and_changes_nothing(site):
    site.start("--workers", "64")
    expect_stopped(site, ENDLESS, "ERR Script stopped: it exceeded its time")
    expect_stopped(site, SEARCHES, "ERR the pattern takes too many steps")


def test_scripts_do_not_outlast_the_drain(site):
    site.start("--drain-timeout", "100ms")
    clients, log = [site.connect() for _ in range(5)], pathlib.Path(site.directory, "log")
    for client in clients:
        client.send(["EVAL", "redis.log(redis.LOG_WARNING, 'spinning') while true do end", 1, "k"])
    until(lambda: "spinning" in log.read_text())
    site.process.stop()
    expect(log.read_text().count("spinning"), 1)


def test_a_script_that_needs_too_much_memory_is_stopped(site):
    redis = site.start("--memory", "32M")
    expect_stopped(site, GREEDY, "ERR Script stopped: it exceeded its memory")
    expect(redis("EVAL", "local s = ('x'):rep(50000) for i = 1, 2000 do local t = s .. i end return 1", 0), 1)


def test_a_script_reaches_nothing_outside_its_run(site):
    redis = site.start()
    for name in "io os debug package require dofile loadfile load print newproxy getfenv setfenv".split():
        assert "nonexistent global" in redis("EVAL", "return " + name, 0), name
    bytecode = redis("EVAL", "return string.dump(function() return 1 end)", 0)
    expect_error(redis("EVAL", bytecode, 0), "ERR Error compiling")
    expect(redis("EVAL", "return loadstring(ARGV[1]) == nil", 0, bytecode), 1)
    expect(redis("EVAL", "string.len = nil math.left = 1 return redis.call('SELECT', 1)", 0), "OK")
    expect(redis("EVAL", "return {string.len('a'), math.left}", 0), [1])
    assert b" db=0 " in redis("CLIENT", "INFO")
    for command in "AUTH a", "MULTI", "HELLO 3", "EVAL return 0", "SCRIPT FLUSH", "CONFIG GET *", "QUIT", "CLUSTER RESET":
        assert "not allowed from script" in redis("EVAL", "return redis.call(unpack(ARGV))", 0, *command.split())


def test_a_script_sees_its_own_changes_of_the_libraries(site):
    redis = site.start()
    for _ in "worker", "loop":
        expect(redis("EVAL", "string.twice = function(s) return s .. s end redis.left, _G.math.left = 1, 2 "
                     "return {('a'):twice(), getmetatable('').__index == string, server.left, rawget(_G, 'math').left, "
                     "_G._G == _G, getmetatable(_G) == _G, loadstring('return _G')() == _G}", 0), [b"aa", 1, 1, 2, 1, 1, 1])
        for addition in ADDITIONS:
            expect((addition, redis("EVAL", addition + " return redis.left('')", 0)), (addition, b"string"))


def test_no_change_outlasts_its_script(site):
    redis = site.start("--threads", "1")
    new = [redis("EVAL", probe, 0) for probe in PROBES]
    assert all(isinstance(seen, bytes) for seen in new), new
    for change in CHANGES:
        for ending in "", "error('late')", "for i = 1, 1e6 do end":
            for _ in "worker", "loop":
                reply = redis("EVAL", f"{change} {ending}", 1, "key", "argument")
                assert reply is None or "late" in reply, (change, reply)
                expect((change, redis.pipeline(*(["EVAL", probe, 0] for probe in PROBES))), (change, new))
    draws = {redis.pipeline(["EVAL", "math.randomseed(1)", 0], ["EVAL", "return math.random(1e9)", 0])[1] for _ in range(9)}
    assert len(draws) > 1
    counts = [redis.pipeline(["EVAL", f"return #'{'x' * size}'", 0], ["EVAL", "return gcinfo()", 0])[1] for size in (1, 20000)]
    assert counts[1] < counts[0] + 19, counts


def test_short_scripts_and_transactions_stay_on_the_loop(site):
    redis = site.start()
    limiter = "local n = redis.call('INCR', KEYS[1]) redis.call('EXPIRE', KEYS[1], 600) return cjson.decode(math.abs(n))"
    for i in range(300):
        expect(redis("EVAL", limiter, 1, "n"), 3 * i + 1)
        expect(redis.multi(["INCR", "n"], ["EVAL", limiter, 1, "n"], ["GET", "other"]), [3 * i + 2, 3 * i + 3, None])
    assert site.metric("server_to_workers_total") < 300


def test_a_kill_loses_no_write_of_a_script_on_the_loop(site):
    redis = site.start()
    for _ in range(20):
        redis("EVAL", "return redis.call('INCR', KEYS[1])", 1, "n")
    site.process.kill()
    site.process.wait()
    expect(site.start()("GET", "n"), b"20")


def test_kept_states_are_charged_and_bounded(site):
    def kept():
        return int(redis("INFO", "memory").split(b"used_memory_lua:")[1].split()[0])

    def run(name):
        client = site.connect()
        for i in range(200):
            expect(client("EVAL", f"KEYS.left = ('x'):rep({i * 999}) for i = 1, 1e4 do end return {name}", 0), name)
    redis = site.start("--memory", "64M")
    in_parallel(*(lambda name=name: run(name) for name in range(8)))
    expect([redis("EVAL", "return 1", 0) for _ in range(3)], [1] * 3)
    assert 0 < kept() <= min(512 << 10, site.metric("server_network_bytes"))
    expect([redis("SCRIPT", "FLUSH"), kept()], ["OK", 0])


def test_only_the_commit_of_several_keys_moves_to_a_worker(site):
    redis = site.start()
    expect(redis.multi(["GET", "absent"], ["SET", "a", 1], ["SELECT", 1], ["SET", "b", 2]), [None, "OK", "OK", "OK"])
    expect([site.metric("server_to_workers_total"), site.metric("misses_total"), redis("GET", "b")], [1, 1, b"2"])


def test_short_batches_stay_on_the_loop_unless_they_build_on_an_unsaved_one(site):
    redis = site.start("--threads", "1")

    def count_moves(commands):
        before = site.metric("server_to_workers_total")
        assert not any(isinstance(reply, Error) for reply in redis.pipeline(*commands))
        return site.metric("server_to_workers_total") - before
    msets = [["MSET", f"a{n}", n, f"b{n}", n] for n in range(100)]
    script = "redis.call('SET', KEYS[1], 1) return redis.call('SET', KEYS[2], 1)"
    for commands in msets, [["EVAL", script, 2, f"c{n}", f"d{n}"] for n in range(2)]:
        until(lambda commands=commands: count_moves(commands) == 0, "a pipeline that stays on the loop")
    # A kill could otherwise keep the APPEND, and only with it half of the MSET.
    for _ in range(5):
        assert count_moves([["MSET", "a1", "x", "b1", "x"], ["APPEND", "a1", "y"]]) >= 1
    expect(redis("MGET", "a1", "b1"), [b"xy", b"x"])


def test_a_long_script_moves_to_a_worker_and_takes_effect_once(site):
    redis = site.start()
    for key, work in enumerate(LONG):
        sha = redis("SCRIPT", "LOAD", f"local n = redis.call('INCR', KEYS[1]) pcall(function() {work} end) return n")
        before = site.metric("server_to_workers_total")
        expect((work, redis("EVALSHA", sha, 1, key), site.metric("server_to_workers_total") - before), (work, 1, 1))


def test_the_time_limit_covers_arguments_and_replies(site):
    """Lua hashes every fourth byte of these strings, and would compare each with all others."""
    redis = site.start("--memory", "2G", size="1G")
    similar = [b"x" * 96 + i.to_bytes(3, "big") + b"x" for i in range(400000)]
    for at in range(0, len(similar), 1000):
        redis("MSET", *(word for key in similar[at:at + 1000] for word in (key, "")))
    for reply in in_parallel(lambda: site.connect()("EVAL", "return 1", 0, *similar),
                             lambda: redis("EVAL", "return #redis.call('KEYS', '*')", 0)):
        expect_error(reply, "ERR Script stopped: it exceeded its time")


def test_known_crashes_of_the_libraries_are_errors_or_results(site):
    redis = site.start()
    expect(redis("EVAL", "return {bit.tohex(255, -2^31), #bit.tohex(255, 2^31), #bit.tohex(1, '-2147483648')}", 0),
           [b"000000FF", 8, 8])
    for script in "unpack({}, 0, 2^31 - 1)", "unpack({}, -2^31, 2^31 - 1)", "cjson.decode(('['):rep(5000))", \
            "local function f() return 1 + f() end f()", "return " + "(" * 5000:
        expect_error(redis("EVAL", script, 0), "ERR")
    assert "stack limit" in str(redis("EVAL", "local t = {} t[1] = t return t", 0))


def test_the_deepest_script_fits_whatever_the_limit_of_the_stack(site):
    limits = resource.getrlimit(resource.RLIMIT_STACK)
    resource.setrlimit(resource.RLIMIT_STACK, (1 << 20, limits[1]))
    try:
        redis = site.start()
    finally:
        resource.setrlimit(resource.RLIMIT_STACK, limits)
    script = ("local nested = ('['):rep(900) .. (']'):rep(900) "
              "local function f() cjson.decode(nested) return (('a'):gsub('a', f)) end xpcall(f, f) ")
    for start in "", "redis.call('MSET', 'a', 1, 'b', 2) ":
        redis("EVAL", start + script, 0)
        expect(redis("PING"), "PONG")


def test_a_script_keeps_its_writes_after_its_own_error_and_beyond_a_batch(site):
    redis = site.start()
    expect_error(redis("EVAL", "for i = 1, 9000 do redis.call('SET', i, i) end error('late')", 0), "ERR user_script:1: late")
    expect(redis("EVAL", "redis.call('DEL', 1) return {#redis.call('KEYS', '*'), redis.call('GET', 9000)}", 0),
           [8999, b"9000"])


def test_the_cache_of_scripts_forgets_the_least_recently_used(site):
    redis = site.start()
    used, unused = (redis("SCRIPT", "LOAD", f"return {i}") for i in range(2))
    for i in range(12):
        expect(redis.pipeline(["EVAL", f"return {i}" + " " * 100000, 0], ["EVALSHA", used, 0]), [i, 0])
    expect_error(redis("EVALSHA", unused, 0), "NOSCRIPT")


fixture = new_site
