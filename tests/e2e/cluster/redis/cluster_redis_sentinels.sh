#!/usr/bin/env bash
# A listener that is only a Sentinel: see sentinels.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test redis/sentinels.py "$@"
