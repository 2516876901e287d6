#!/usr/bin/env bash
# Random commands of all three protocols get the same answers from goblin memcached as from
# memcached: see memcache/differ.py. GOBLIN_SEED is the first seed, GOBLIN_DIFFER_SEEDS their number.
set -uo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
need_goblin
version=$(memcached -V) || skip 'memcached is not installed'
[ "$version" = 'memcached 1.6.18' ] || skip "the answers are those of 1.6.18, not of $version"
scratch differences
/usr/bin/python3 -B "$(dirname "$0")/differ.py" "$GOBLIN" "$work" "${GOBLIN_SEED:-1}" \
    "${GOBLIN_DIFFER_SEEDS:-16}"
