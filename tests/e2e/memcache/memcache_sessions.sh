#!/usr/bin/env bash
# What a comparison with memcached cannot show: see memcache/sessions.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
scratch sessions
/usr/bin/python3 -B "$(dirname "$0")/sessions.py" "$GOBLIN" "$work"
