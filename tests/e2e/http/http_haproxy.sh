#!/usr/bin/env bash
# The HAProxy recipes of docs/guide/recipes.md.
set -euo pipefail
# shellcheck source=tests/lib/skip.sh
. "$(dirname "$0")/../../lib/skip.sh"
PATH=$PATH:/usr/sbin
command -v haproxy >/dev/null || skip 'haproxy is not installed'
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/haproxy.py"
