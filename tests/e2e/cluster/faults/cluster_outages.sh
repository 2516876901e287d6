#!/usr/bin/env bash
# Read errors on all nodes, and a value that is damaged on all nodes: see outages.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test faults/outages.py "${GOBLIN_FAILING_READS:?must name the library}"
