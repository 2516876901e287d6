#!/usr/bin/env bash
# Every gRPC call, from python3-grpcio against real nodes: see grpc_calls.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto goblin_admin.proto health.proto reflection.proto
run_cluster_test clients/grpc_calls.py
