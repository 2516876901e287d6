#!/usr/bin/env bash
# Fixed loads in a small cgroup: see scenarios.py.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/scenarios.py" "$@"
