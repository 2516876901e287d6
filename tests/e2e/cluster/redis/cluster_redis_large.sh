#!/usr/bin/env bash
# The largest Redis transactions, and absolute expiries: see large.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test redis/large.py "${GOBLIN_WRONG_CLOCK:?must name the library}" "$@"
