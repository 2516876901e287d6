#!/usr/bin/env bash
# Large hashes, sets and sorted sets: see large.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/large.py"
