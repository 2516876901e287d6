"""The shared library works from Python's ctypes, as the library guide describes."""
import ctypes
import errno
import os
import re
import subprocess
import sys
import tempfile
import unittest
from ctypes import byref, c_bool, c_char_p, c_int64, c_size_t, c_uint8, c_uint64, c_void_p, sizeof

BUILD = os.environ["GOBLIN_BUILD"]
LIB = ctypes.CDLL(os.path.join(BUILD, "libgoblin.so"))
MISS, OK = 0, 1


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
                                          env=dict(os.environ, LD_LIBRARY_PATH=BUILD))
        self.assertEqual(printed, "stored: True\n")


unittest.main()
