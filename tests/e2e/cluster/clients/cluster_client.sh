#!/usr/bin/env bash
# The C client and its example against real nodes: see client.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test clients/client.py "$GOBLIN_BUILD/tests"
