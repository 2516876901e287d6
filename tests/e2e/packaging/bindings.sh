#!/usr/bin/env bash
# The shared library works from Python's ctypes, as the library guide describes.
exec /usr/bin/python3 -B "$(dirname "$0")/bindings.py"
