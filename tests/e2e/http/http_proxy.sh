#!/usr/bin/env bash
# --proxy, and what --origin shares with it, against an origin that each test scripts.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/cache.py"
