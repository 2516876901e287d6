#!/usr/bin/env bash
# A full cache under a mixed load, with kills: see endurance.py. It reads GOBLIN_SEED.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/endurance.py" "$@"
