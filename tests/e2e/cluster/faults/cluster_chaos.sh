#!/usr/bin/env bash
# Five real nodes under load and faults, with the clients' history checked: see chaos.py.
# By default each kind of fault comes once. GOBLIN_ROUNDS asks for more; GOBLIN_SEED picks the
# faults and their victims; GOBLIN_LEADER_READS=lease runs the nodes with lease reads.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto
export GRPC_ENABLE_FORK_SUPPORT=0 # the children only exec

options=(--seed "${GOBLIN_SEED:-1}" --rounds "${GOBLIN_ROUNDS:-10}"
    --leader-reads "${GOBLIN_LEADER_READS:-quorum}")
if isolate -m mount -t tmpfs probe "$work"; then
    options+=(--may-mount)
else
    skip_part 'the full disk: cannot mount in a namespace'
fi
run_cluster_test faults/chaos.py "${options[@]}"
