#!/usr/bin/env bash
# What the servers of earlier releases stored for Redis clients opens whole: see released.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/released.py"
