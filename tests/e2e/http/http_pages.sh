#!/usr/bin/env bash
# Objects that a proxy caches in pages.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/pages.py"
