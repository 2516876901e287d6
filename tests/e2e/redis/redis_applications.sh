#!/usr/bin/env bash
# Stock applications over the Redis protocol: see applications.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/applications.py"
