#!/usr/bin/env bash
# Builds without Lua, its modules or libsystemd: see features.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
/usr/bin/python3 -B "$(dirname "$0")/features.py"
