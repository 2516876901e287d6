#!/usr/bin/env bash
# How Redis clients find a cluster's leader, and what they see when it changes: see failover.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
if isolate -n ip link set lo up; then
    # shellcheck disable=SC2016 # the inner shell expands it
    launcher+=(sh -c 'ip link set lo up && exec "$@"' sh)
fi
run_cluster_test redis/failover.py "$@"
