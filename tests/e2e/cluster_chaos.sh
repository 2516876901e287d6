#!/usr/bin/env bash
# Five real nodes under load and faults, with the clients' history checked: see cluster/chaos.py.
# By default each kind of fault comes once. GOBLIN_ROUNDS asks for more; GOBLIN_SEED picks the
# faults and their victims; GOBLIN_LEADER_READS=lease runs the nodes with lease reads.
set -uo pipefail
# shellcheck source=tests/e2e/lib_cluster.sh
. "$(dirname "$0")/lib_cluster.sh"
run_cluster_test chaos.py --seed "${GOBLIN_SEED:-1}" --rounds "${GOBLIN_ROUNDS:-6}" \
    --leader-reads "${GOBLIN_LEADER_READS:-quorum}"
