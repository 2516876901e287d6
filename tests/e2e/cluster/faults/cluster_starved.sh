#!/usr/bin/env bash
# Writes during a read outage, until garbage collection runs out of space: see starved.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test faults/starved.py "${GOBLIN_FAILING_READS:?must name the library}"
