#!/usr/bin/env bash
# The hit ratio of Redis commands: see hits.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/hits.py"
