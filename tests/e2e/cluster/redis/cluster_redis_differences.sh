#!/usr/bin/env bash
# Random commands get the same replies from a leader as from REDIS_PEER, or from Debian's Redis.
# GOBLIN_SEED is the first seed, GOBLIN_DIFFER_SEEDS their number.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
peer=${REDIS_PEER:-redis-server}
version=$("$peer" --version) || skip "$peer is not installed"
[[ $version == Valkey* || $version == *v=7.0.* ]] || skip "the replies are not those of $version"
run_cluster_test redis/differences.py "$peer" "${GOBLIN_SEED:-1}" "${GOBLIN_DIFFER_SEEDS:-6}"
