#!/usr/bin/env bash
# Redis commands at the server's limits: see limits.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/limits.py"
