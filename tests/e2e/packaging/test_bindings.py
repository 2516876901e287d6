"""Tests that the shared library libgoblin.so works from another language, here Python with ctypes.

The class Bindings calls the library directly. A binding copies the layouts of the C structs, and
may be older or newer than the library. So it calls the *_sized functions, which also take the size
of the caller's struct. An option that the library does not know must be refused if it is set.

The class Module tests examples/goblin.py, the Python module that users copy. Each test runs small
programs in processes of their own, because it checks what happens to the writes when a program
exits without a close, forks or is killed.
"""
import ctypes
import errno
import os
import re
import subprocess
import sys
import tempfile
import textwrap
import unittest
from ctypes import byref, c_bool, c_char_p, c_int64, c_size_t, c_uint8, c_uint64, c_void_p, sizeof

BUILD = os.environ["GOBLIN_BUILD"]
LIB = ctypes.CDLL(os.path.join(BUILD, "libgoblin.so"))
MISS, OK = 0, 1
WITH_MODULE = dict(os.environ, LD_LIBRARY_PATH=BUILD, PYTHONDONTWRITEBYTECODE="1",
                   PYTHONPATH=os.path.join(os.environ["GOBLIN_SOURCE"], "examples"))


class Slice(ctypes.Structure):
    _fields_ = [("data", c_char_p), ("len", c_size_t)]


class Options(ctypes.Structure):
    """As in release 0.2 on a 64-bit system; the fields that are not needed here are opaque."""
    _fields_ = [("dirs", ctypes.POINTER(c_char_p)), ("dir_count", c_size_t), ("heads_dir", c_char_p),
                ("create", c_bool), ("size_bytes", c_uint64), ("opaque", c_uint8 * 144),
                ("max_downtime_ms", c_int64)]


class FutureOptions(ctypes.Structure):
    _fields_ = [("known", Options), ("between", c_uint8 * 1024), ("unknown", c_uint64)]


class Field(ctypes.Structure):
    _fields_ = [("name", c_char_p), ("help", c_char_p), ("offset", c_size_t), ("counter", c_bool)]


KEY = Slice(b"key", 3)


@unittest.skipIf(sizeof(c_void_p) != 8, "the layouts are those of 64-bit systems")
class Bindings(unittest.TestCase):
    def setUp(self):
        work = tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR", "/var/tmp"))
        self.addCleanup(work.cleanup)
        self.work = work.name
        self.options = Options((c_char_p * 1)(self.work.encode()), 1, None, True, 16 << 20)

    def open(self, options):
        store = c_void_p()
        result = LIB.goblin_open_sized(byref(store), byref(options), None, c_size_t(sizeof(options)))
        return result, store

    def stats(self, store):
        values, count = (c_uint64 * 1000)(), c_size_t()
        LIB.goblin_stats_fields_sized.restype = ctypes.POINTER(Field)
        fields = LIB.goblin_stats_fields_sized(byref(count), c_size_t(sizeof(values)))
        LIB.goblin_stats_sized(store, values, c_size_t(sizeof(values)))
        return {field.name.decode(): values[field.offset // 8] for field in fields[:count.value]}

    def test_options_and_statistics_of_later_releases_take_effect(self):
        for max_downtime_ms, found, dropped in ((0, MISS, 0), (0, OK, 0), (-1, MISS, 1)):
            self.options.max_downtime_ms = max_downtime_ms
            result, store = self.open(self.options)
            self.assertEqual(result, OK)
            self.assertEqual(LIB.goblin_stat_sized(store, KEY, None, c_size_t(0)), found)
            self.assertEqual(self.stats(store)["downtime_dropped"], dropped)
            self.assertEqual(LIB.goblin_put_sized(store, KEY, KEY, None, None, c_size_t(0)), OK)
            self.assertEqual(LIB.goblin_close(store), OK)

    def test_an_option_that_the_library_lacks_is_refused(self):
        self.assertEqual(self.open(FutureOptions(known=self.options, unknown=1))[0], -errno.E2BIG)

    def test_the_example_of_the_guide_runs(self):
        with open(os.path.join(os.environ["GOBLIN_SOURCE"], "docs/reference/building.md")) as guide:
            example = re.search(r"```python\n(.*?)```", guide.read(), re.S)[1]
        printed = subprocess.check_output([sys.executable, "-c", example], cwd=self.work, text=True,
                                          env=WITH_MODULE)
        self.assertEqual(printed, "b'value'\n")


START = """
import ctypes, goblin, os, sys, threading
store = goblin.Store("store", 64 << 20)
"""


class Module(unittest.TestCase):
    """Programs that use examples/goblin.py, each in a process of its own."""

    def setUp(self):
        work = tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR", "/var/tmp"))
        self.addCleanup(work.cleanup)
        self.work = work.name

    def run_program(self, text):
        return subprocess.check_output([sys.executable, "-B", "-c", START + textwrap.dedent(text)], cwd=self.work,
                                       text=True, env=WITH_MODULE, timeout=120)

    def test_calls_and_errors(self):
        printed = self.run_program("""
            store.put(b"k\\0", b"a\\0b")
            store.put(b"empty", b"")
            print(store.get(b"k\\0"), store.get(b"empty"), store.get(b"k"), store.delete(b"k\\0"), store.delete(b"k"))
            for call in (lambda: store.put(b"k" * 5000, b""), lambda: goblin.Store("store", 64 << 20), store.close,
                         lambda: store.get(b"k")):
                try:
                    call()
                except goblin.Error as error:
                    print(error)
            """).splitlines()
        self.assertEqual(printed[0], r"b'a\x00b' b'' None True False")
        for line, wanted in zip(printed[1:], ("key", "open|in use", "closed"), strict=True):
            self.assertRegex(line, wanted)

    def test_no_end_of_a_program_loses_a_write(self):
        endings = ("pass", "sys.exit()", "import _ctypes; _ctypes.dlclose(goblin._lib._handle)",
                   "import ctypes; ctypes.CDLL(None).exit(0)")
        for number, ending in enumerate(endings):
            self.run_program(f"store.put(b'key', b'{number}'); store.put(b'gone', b''); store.delete(b'gone'); {ending}")
            self.assertEqual(self.run_program("print(store.get(b'key'), store.get(b'gone'))"), f"b'{number}' None\n")

    def test_writes_of_threads_that_still_run_are_kept(self):
        printed = self.run_program("""
            import ctypes, time
            def write(key):
                for number in range(1, 1 << 30):
                    store.put(key, b"%d" % number)
                    os.write(1, b"%s %d\\n" % (key, number))
            for key in b"a", b"b", b"c":
                threading.Thread(target=write, args=[key], daemon=True).start()
            while not all(store.get(key) for key in (b"a", b"b", b"c")):
                time.sleep(0.05)
            ctypes.CDLL(None).exit(0)  # the other threads run until the very end
            """)
        for key, acknowledged in dict(line.split() for line in printed.splitlines()).items():
            self.assertGreaterEqual(int(self.run_program(f"print(int(store.get(b'{key}')))")), int(acknowledged))

    def test_a_child_that_exits_leaves_the_store_alone(self):
        printed = self.run_program("""
            import time
            store.put(b"key", b"old")
            pipe = os.pipe()
            child = os.fork()
            if child == 0:
                os.read(pipe[0], 1)
                sys.exit()
            store.put(b"key", b"new")
            store.close()
            files = lambda: {entry.name: entry.stat().st_mtime_ns for entry in os.scandir("store")}
            before = files()
            time.sleep(0.02)
            os.write(pipe[1], b".")
            print(os.waitpid(child, 0)[1], files() == before)
            """)
        self.assertEqual(printed, "0 True\n")
        self.assertEqual(self.run_program("print(store.get(b'key'))"), "b'new'\n")

    def test_the_module_survives_a_kill_and_reopens_without_a_size(self):
        self.run_program("goblin.Store('other', 64 << 20).put(b'key', b'value'); os._exit(0)")
        self.assertEqual(self.run_program("print(goblin.Store('other').get(b'key'))"), "b'value'\n")

    def test_a_close_waits_for_the_calls_of_other_threads(self):
        printed = self.run_program("""
            import time
            def use(key):
                try:
                    while True:
                        store.put(key, bytes(100_000))
                        store.get(key)
                except goblin.Error as error:
                    os.write(1, b"%s\\n" % str(error).encode())
            for key in range(20):
                threading.Thread(target=use, args=[b"%d" % key]).start()
            time.sleep(0.1)
            store.close()
            """)
        self.assertEqual(printed, "the store is closed\n" * 20)

    def test_any_number_of_threads_get_values_from_the_drive(self):
        self.run_program("for key in range(40): store.put(b'%d' % key, bytes([key]) * (key << 15))")
        printed = self.run_program("""
            from concurrent.futures import ThreadPoolExecutor
            for _ in range(3):  # the readers outlive the threads that created them
                with ThreadPoolExecutor(300) as pool:
                    print(sum(pool.map(lambda key: store.get(b"%d" % key) == bytes([key]) * (key << 15), [*range(40)] * 15)))
            store.close()
            """)
        self.assertEqual(printed, "600\n" * 3)
