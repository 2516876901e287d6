#!/usr/bin/env bash
# Operators grow, extend, repair, move and restart a cluster: see operators.py.
# By default each operation comes once. GOBLIN_ROUNDS asks for more; GOBLIN_SEED picks their order.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test membership/operators.py "$programs/../../../docs/guide/cluster-growth.md" "${GOBLIN_SEED:-1}" \
    "${GOBLIN_ROUNDS:-7}"
