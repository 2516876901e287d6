#!/usr/bin/env bash
# Replies that wait for the drive: see durability.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/durability.py"
