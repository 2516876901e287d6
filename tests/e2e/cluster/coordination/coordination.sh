#!/usr/bin/env bash
# Ranges, prefix watches and renewals, from python3-grpcio against real nodes: see coordination.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto goblin_coordination.proto reflection.proto
run_cluster_test coordination/coordination.py "$@"
