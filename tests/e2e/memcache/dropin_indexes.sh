#!/usr/bin/env bash
# Choosing the index of a server or a node, and keeping it over restarts: see dropin/indexes.py.
exec python3 -B "$(dirname "$0")/dropin/indexes.py"
