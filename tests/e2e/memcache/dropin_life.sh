#!/usr/bin/env bash
# goblin memcached under memcached's service files and limits, and its ways to end.
exec /usr/bin/python3 -B "$(dirname "$0")/dropin/life.py"
