#!/usr/bin/env bash
# Distant clients and origins in a small cgroup, alone and in seeded mixes: see distance.py.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/distance.py" "$@"
