"""Random commands, options, memory pressure, kills and restarts against a table of what each key holds.

A key may turn out to be missing at any time, and the table then forgets it. Any other difference is
a failure: an older value, or a key that is back after an answer said that it was gone.
"""
import os
import random
import signal
import struct

from harness import Case

SEED = int(os.environ.get("GOBLIN_SEED", "1"))
KEYS = [f"key{i}" for i in range(400)]
ITEM_MAX = 1 << 20
NO_MEMORY = 0x82
BINARY = {"set": 1, "add": 2, "replace": 3, "delete": 4, "incr": 5, "append": 14, "touch": 28}


class Model:
    def __init__(self, rng):
        self.rng = rng
        self.values = {}
        self.serial = 0
        self.text = self.binary = None

    def fresh(self):
        self.serial += 1000
        return str(self.serial)

    def saw(self, key, answer, present, absent):
        """Whether the answer says that the key was there."""
        if answer in absent:
            self.values.pop(key, None)
            return False
        assert present is None or answer in present, f"{key}: unexpected answer {answer!r}"
        assert key in self.values, f"{key} is back: {answer!r}"
        return True

    def get(self, key, verb="get"):
        self.text.send(f"{verb} {key}")
        value = self.text.value()
        if self.saw(key, value, None, [None]):
            assert value.strip() == self.values[key], f"{key}: {value} instead of {self.values[key]}"

    def packet(self, verb, key, extras=b"", value=""):
        body = extras + key.encode() + value.encode()
        head = struct.pack(">BBHBBHIIQ", 0x80, BINARY[verb], len(key), len(extras), 0, 0, len(body), 0, 0)
        self.binary.socket.sendall(head + body)
        status, length = struct.unpack(">6xHI12x", self.binary.file.read(24))
        self.binary.file.read(length)
        return status

    def store(self, verb, key, value):
        if self.rng.random() < 0.3:
            status = self.packet(verb, key, b"" if verb == "append" else bytes(8), value)
            return {0: "STORED", 1: "NOT_STORED", 2: "NOT_STORED", 5: "NOT_STORED"}.get(status, "ERROR")
        answer = self.text.ask(f"{verb} {key} 0 0 {len(value)}\r\n{value}")
        return "ERROR" if answer.startswith("SERVER_ERROR") else answer

    def do_set(self, key):
        value = self.fresh()
        if self.store("set", key, value) == "STORED":
            self.values[key] = value
        else:
            self.refused(key)

    def refused(self, key):
        """A refused set removes the older value, unless the disk has no room even for a delete."""
        if self.text.get(key) is not None:
            assert self.text.ask(f"delete {key}").startswith("SERVER_ERROR"), f"{key} is still there"
        else:
            self.values.pop(key, None)

    def do_set_too_large(self, key):
        if self.rng.random() < 0.1:
            assert self.store("set", key, "x" * ITEM_MAX) == "ERROR"
            self.refused(key)

    def do_add(self, key):
        value = self.fresh()
        answer = self.store("add", key, value)
        if answer != "ERROR" and not self.saw(key, answer, ["NOT_STORED"], ["STORED"]):
            self.values[key] = value

    def do_replace(self, key):
        value = self.fresh()
        answer = self.store("replace", key, value)
        if answer != "ERROR" and self.saw(key, answer, ["STORED"], ["NOT_STORED"]):
            self.values[key] = value

    def do_append(self, key):
        if len(self.values.get(key, "")) < 15:
            answer = self.store("append", key, "1")
            if answer != "ERROR" and self.saw(key, answer, ["STORED"], ["NOT_STORED"]):
                self.values[key] += "1"

    def do_cas_of_another_version(self, key):
        answer = self.text.ask(f"cas {key} 0 0 1 {2**63}\r\nx")
        if not answer.startswith("SERVER_ERROR"):
            self.saw(key, answer, ["EXISTS"], ["NOT_FOUND"])

    def do_incr(self, key):
        if self.values.get(key) == "":
            return
        answer = self.text.ask(self.rng.choice([f"incr {key} 1", f"ma {key}"]))
        if not answer.startswith("SERVER_ERROR") and self.saw(key, answer, None, ["NOT_FOUND", "NF"]):
            self.values[key] = str(int(self.values[key]) + 1)

    def do_remove(self, key):
        command = self.rng.choice([f"delete {key}", f"md {key}", f"touch {key} -1", f"md {key} I T-1",
                                   f"mg {key} T-1", None])
        answer = self.text.ask(command) if command else self.packet("delete", key)
        if not str(answer).startswith("SERVER_ERROR") and answer != NO_MEMORY:
            self.saw(key, str(answer).split()[0], ["DELETED", "HD", "TOUCHED", "0"], ["NOT_FOUND", "NF", "EN", "1"])
            self.values.pop(key, None)

    def do_touch(self, key):
        if self.rng.random() < 0.5:
            self.get(key, "gat 0")
        elif (status := self.packet("touch", key, bytes(4))) != NO_MEMORY:
            self.saw(key, status, [0], [1])

    def do_empty(self, key):
        answer = self.text.ask(f"md {key} x")
        if not answer.startswith("SERVER_ERROR") and self.saw(key, answer, ["HD"], ["NF"]):
            self.values[key] = ""

    def do_get(self, key):
        self.get(key)

    def commands(self, count):
        choices = [getattr(self, name) for name in dir(self) if name.startswith("do_")] + [self.do_set] * 3
        for _ in range(count):
            self.rng.choice(choices)(self.rng.choice(KEYS))

    def press(self, count, key_bytes, value_bytes):
        """Stores keys that nobody reads."""
        first, value = self.fresh(), "x" * value_bytes
        for start in range(0, count, 1000):
            self.text.send("\r\n".join(f"ms {first}:{i:0{key_bytes}} {value_bytes} q\r\n{value}"
                                       for i in range(start, min(count, start + 1000))) + "\r\nmn")
            if set(iter(self.text.line, "MN")):
                return  # -M refuses them


class NeverBack(Case):
    def live(self, options, pressure, lives=5, later=()):
        rng = random.Random(f"{SEED} {self._testMethodName}")
        model = Model(rng)
        kept = 0
        for life in range(lives):
            # With more memory, recovery has room for what the last life evicted.
            memory = "16" if life % 2 == 0 and "-M" not in options else "64"
            server = self.start("-m", memory, "-t", str(rng.randint(1, 2)), "-e", f"{self.work}/memory", *options)
            options = [*options, *later] if life == 0 else options
            model.text, model.binary = self.connect(server.port), self.connect(server.port)
            for key in rng.sample(KEYS, len(KEYS) // 2) if life < lives - 1 else KEYS:
                model.get(key)
                kept += key in model.values
            if rng.random() < 0.15:
                self.assertEqual(model.text.ask("flush_all"), "OK")
                model.values.clear()
            model.commands(600)
            if life % 2 == 0 and life < lives - 1:
                model.press(*pressure)
            model.commands(rng.randrange(200, 600))
            if rng.random() < 0.5:
                model.press(2000, 20, 1000)  # so that the log has most of the changes
                model.commands(20)
            server.stop(signal.SIGKILL if life == 0 or rng.random() < 0.75 else signal.SIGTERM)
        self.assertGreater(kept, 0)

    def test_keys_fill_the_memory(self):
        self.live(["-o", f"ext_path={self.work}/a:256M"], (60000, 200, 1))

    def test_keys_fill_the_memory_with_two_drives(self):
        self.live(["-o", f"ext_path={self.work}/a:128M,ext_path={self.work}/b:128M"], (60000, 200, 1))

    def test_a_killed_cache_stops_evicting(self):
        self.live(["-o", f"ext_path={self.work}/a:256M"], (60000, 200, 1), lives=3, later=["-M"])

    def test_values_fill_the_disk(self):
        self.live(["-o", f"ext_path={self.work}/a:32M"], (3000, 20, 10000))

    def test_nothing_is_evicted(self):
        self.live(["-M", "-o", f"ext_path={self.work}/a:256M"], (5000, 20, 100))

    def test_nothing_is_evicted_and_the_disk_is_full(self):
        self.live(["-M", "-o", f"ext_path={self.work}/a:32M"], (3500, 20, 10000), lives=3)


def setUpModule():
    print(f"GOBLIN_SEED={SEED}", flush=True)
