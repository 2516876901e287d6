#!/usr/bin/env bash
# Redis clients on a cluster of three: see commands.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test redis/commands.py "$@"
