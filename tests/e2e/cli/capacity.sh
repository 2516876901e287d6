#!/usr/bin/env bash
# The capacity that a server logs is about what it holds: see capacity.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/capacity.py"
