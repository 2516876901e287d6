#!/usr/bin/env bash
# The same command lines start Goblin and Debian's memcached.
exec /usr/bin/python3 -B "$(dirname "$0")/dropin/lines.py"
