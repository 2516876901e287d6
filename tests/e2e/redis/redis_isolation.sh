#!/usr/bin/env bash
# Histories of concurrent Redis clients, drawn from GOBLIN_SEED: see isolation.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/isolation.py"
