#!/usr/bin/env bash
# Seeded mixes of slow, idle, large and silent clients and origins in a small cgroup: see overload.py.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/overload.py" "$@"
