#!/usr/bin/env bash
# Two servers with --drain-delay are restarted in turn behind HAProxy, under load.
set -euo pipefail
# shellcheck source=tests/lib/skip.sh
. "$(dirname "$0")/../../lib/skip.sh"
PATH=$PATH:/usr/sbin
command -v haproxy >/dev/null || skip 'haproxy is not installed'
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/rolling.py"
