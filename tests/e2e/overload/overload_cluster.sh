#!/usr/bin/env bash
# Long values and crowds at three nodes, each in a small cgroup: see cluster.py.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/cluster.py" "$@"
