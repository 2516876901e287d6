#!/usr/bin/env bash
# Unfinished headers of an origin, and commands that wait for network memory.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/full_pool.py"
