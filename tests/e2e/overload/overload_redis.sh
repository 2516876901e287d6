#!/usr/bin/env bash
# Seeded mixes of Redis clients in a small cgroup: see redis_crowds.py.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/redis_crowds.py" "$@"
