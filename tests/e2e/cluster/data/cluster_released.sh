#!/usr/bin/env bash
# The clusters and cluster backups in tests/releases open whole: see released.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
mapfile -t releases < <(dirname "$GOBLIN_SOURCE"/tests/releases/*/cluster.txz)
run_cluster_test data/released.py open "${releases[@]}"
