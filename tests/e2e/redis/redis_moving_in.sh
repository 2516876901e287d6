#!/usr/bin/env bash
# The recipes for moving in from Redis, memcached and Goblin: see moving_in.py.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
for tool in redis-server redis-cli memcached nc.openbsd; do
    command -v $tool >/dev/null || skip "$tool is not installed"
done
/usr/bin/python3 -B "$(dirname "$0")/moving_in.py"
