#!/usr/bin/env bash
# A server that is killed loses no acknowledged write: see kills.py. GOBLIN_KILLS sets the number of
# kills, and GOBLIN_SEED the choices. Arguments go to kills.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
/usr/bin/python3 -B "$(dirname "$0")/kills.py" --kills "${GOBLIN_KILLS:-36}" \
    --seed "${GOBLIN_SEED:-1}" "$@"
