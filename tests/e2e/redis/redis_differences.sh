#!/usr/bin/env bash
# Random commands get the same replies from Goblin as from REDIS_PEER, or from Debian's Redis.
# GOBLIN_SEED is the first seed, GOBLIN_DIFFER_SEEDS their number.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
peer=${REDIS_PEER:-redis-server}
version=$("$peer" --version) || skip "$peer is not installed"
[[ $version == Valkey* || $version == *v=7.0.* ]] || skip "the replies are not those of $version"
/usr/bin/python3 -B "$(dirname "$0")/differ.py" "$peer" "${GOBLIN_SEED:-1}" "${GOBLIN_DIFFER_SEEDS:-24}"
