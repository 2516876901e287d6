#!/usr/bin/env bash
# Caches under a slot map, with maps and kills drawn from GOBLIN_SEED: see slots.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/slots.py"
