#!/usr/bin/env bash
# The log names unreachable peers, dead names delay nothing, and certificates' ends are exported:
# see peers.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
options=()
if isolate -mn ip link set lo up; then
    options+=(--isolated)
else
    skip_part 'dead host names: no namespaces'
fi
run_cluster_test membership/peers.py "${options[@]}"
