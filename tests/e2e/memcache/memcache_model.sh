#!/usr/bin/env bash
# goblin memcached may forget a key, but never returns to an older state: see dropin/model.py.
exec /usr/bin/python3 -B "$(dirname "$0")/dropin/model.py"
