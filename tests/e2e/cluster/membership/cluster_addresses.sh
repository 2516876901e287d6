#!/usr/bin/env bash
# Nodes listen at their recorded addresses, or the verdict says so: see addresses.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
options=(--isolated)
if ! isolate -n ip link set lo up; then
    options=()
    skip_part 'a host that has lost its address: cannot make a network namespace'
fi
run_cluster_test membership/addresses.py "${options[@]}"
