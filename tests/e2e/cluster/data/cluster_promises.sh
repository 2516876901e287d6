#!/usr/bin/env bash
# Edits, expiry times and nodes that have forgotten their past: see promises.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test data/promises.py "${GOBLIN_WRONG_CLOCK:?must name the library}"
