#!/usr/bin/env bash
# goblin lock and goblin watch with lost answers, broken locks and containers: see locks.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
unshare -rpf --mount-proc true || skip 'no process namespaces'
run_cluster_test coordination/locks.py
