#!/usr/bin/env bash
# goblin watch and goblin lock against real nodes: see shell.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test coordination/shell.py "$GOBLIN_BUILD/tests"
