#!/usr/bin/env bash
# What a full server evicts: see eviction.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/eviction.py"
