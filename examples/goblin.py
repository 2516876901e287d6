"""Goblin from Python, on ctypes. Copy this file into your project.

    with goblin.Store("thumbnails", size_bytes=1 << 30) as store:
        store.put(b"a.jpg", picture)
        picture = store.get(b"a.jpg")   # None for a miss

Any number of threads may use one Store. GOBLIN_LIBRARY names the library if the system does not find it.
"""
import ctypes
import os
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
        self._store = c_void_p()
        error = ctypes.create_string_buffer(512)  # a struct goblin_error
        if _lib.goblin_open_directory(byref(self._store), os.fsencode(directory), c_uint64(size_bytes),
                                      c_uint64(memory_bytes), c_int(mode), error) < 0:
            raise Error(error.value.decode(errors="replace"))

    def _open_store(self) -> c_void_p:
        if not self._store:
            raise Error("the store is closed")
        return self._store

    def put(self, key: bytes, value: bytes) -> None:
        _check(_lib.goblin_put(self._open_store(), _slice(key), _slice(value), None, None))

    def get(self, key: bytes) -> bytes | None:
        value = _Buffer()
        try:
            if _check(_lib.goblin_fetch(self._open_store(), _slice(key), byref(value), None, None)) != _OK:
                return None
            return ctypes.string_at(value.data, value.len)
        finally:
            _lib.goblin_buffer_free(byref(value))

    def delete(self, key: bytes) -> bool:
        """Returns whether the key was there."""
        return _check(_lib.goblin_delete(self._open_store(), _slice(key), None)) == _OK

    def close(self) -> None:
        """Call it once no other thread uses the store. A program that ends without it loses no write."""
        store, self._store = self._store, c_void_p()
        _check(_lib.goblin_close(store))

    def __enter__(self) -> "Store":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
