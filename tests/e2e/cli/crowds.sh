#!/usr/bin/env bash
# Idle and slow clients lock nobody out: see crowds.py.
set -euo pipefail
exec /usr/bin/python3 -B "$(dirname "$0")/crowds.py" "$@"
