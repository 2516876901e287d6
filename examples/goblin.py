"""Uses the Goblin library, an object store and cache on disk, from Python through ctypes.

Copy this file into your project. Keys and values are bytes:

    with goblin.Store("thumbnails", size_bytes=1 << 30) as store:
        store.put(b"a.jpg", picture)
        picture = store.get(b"a.jpg")   # None for a miss

The `mode` decides what a full store does. CACHE evicts objects, STORE refuses new data, and
VOLATILE evicts only objects that have an expiry.

Any number of threads may use one Store. Set GOBLIN_LIBRARY to the path of libgoblin.so if the
system does not find it.
"""
import ctypes
import os
import threading
from ctypes import byref, c_char_p, c_int, c_size_t, c_uint64, c_void_p

CACHE, STORE, VOLATILE = 0, 1, 2
_OK = 1


class Error(Exception):
    """A negative result of the library, with its text."""


class _Slice(ctypes.Structure):
    _fields_ = [("data", c_char_p), ("len", c_size_t)]


class _Buffer(ctypes.Structure):
    _fields_ = [("data", c_void_p), ("len", c_size_t), ("capacity", c_size_t)]


_lib = ctypes.CDLL(os.environ.get("GOBLIN_LIBRARY", "libgoblin.so.0"))
_lib.goblin_strerror.restype = c_char_p


def _check(result: int) -> int:
    if result < 0:
        raise Error(_lib.goblin_strerror(result).decode())
    return result


def _slice(data: bytes) -> _Slice:
    return _Slice(data, len(data))


class Store:
    def __init__(self, directory: str, size_bytes: int = 0, memory_bytes: int = 0, mode: int = CACHE) -> None:
        """Opens the store, or creates one of `size_bytes`. 0 means the size that it has, or the default memory."""
        self._store, self._calls, self._idle = c_void_p(), 0, threading.Condition()
        error = ctypes.create_string_buffer(512)  # a struct goblin_error
        if _lib.goblin_open_directory(byref(self._store), os.fsencode(directory), c_uint64(size_bytes),
                                      c_uint64(memory_bytes), c_int(mode), error) < 0:
            raise Error(error.value.decode(errors="replace"))

    def _call(self, name: str, *args: object) -> bool:
        """Returns False for a miss. A close waits for the calls in progress."""
        with self._idle:
            store = self._store
            if not store:
                raise Error("the store is closed")
            self._calls += 1
        try:
            return _check(getattr(_lib, name)(store, *args)) == _OK
        finally:
            with self._idle:
                self._calls -= 1
                self._idle.notify_all()

    def put(self, key: bytes, value: bytes) -> None:
        self._call("goblin_put", _slice(key), _slice(value), None, None)

    def get(self, key: bytes) -> bytes | None:
        value = _Buffer()
        try:
            is_hit = self._call("goblin_fetch", _slice(key), byref(value), None, None)
            return ctypes.string_at(value.data, value.len) if is_hit else None
        finally:
            _lib.goblin_buffer_free(byref(value))

    def delete(self, key: bytes) -> bool:
        """Returns whether the key was there."""
        return self._call("goblin_delete", _slice(key), None)

    def close(self) -> None:
        """A program that ends without it, or is killed, loses no write."""
        with self._idle:
            store, self._store = self._store, c_void_p()
            self._idle.wait_for(lambda: self._calls == 0)
        _check(_lib.goblin_close(store))

    def __enter__(self) -> "Store":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
