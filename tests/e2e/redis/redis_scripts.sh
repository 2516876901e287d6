#!/usr/bin/env bash
# The limits of Lua scripts: see scripts.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/scripts.py"
