#!/usr/bin/env bash
# init, restore, recover and --check-config after an operator's mishaps: see commands.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto
export GRPC_ENABLE_FORK_SUPPORT=0 # the children only exec
options=()
if isolate -m mount -t tmpfs probe "$work"; then
    options+=(--may-mount)
else
    skip_part 'the full disk: cannot mount in a namespace'
fi
if [ "$(id -u)" -eq 0 ]; then
    options+=(--may-chown)
else
    skip_part 'owners: not root'
fi
run_cluster_test membership/commands.py "${options[@]}"
