#!/usr/bin/env bash
# Every gRPC call, from python3-grpcio against real nodes: see cluster/grpc_calls.py.
set -uo pipefail
# shellcheck source=tests/e2e/lib_cluster.sh
. "$(dirname "$0")/lib_cluster.sh"
/usr/bin/python3 -c 'import grpc, google.protobuf' || skip 'there is no python3-grpcio'
protoc -I"$GOBLIN_SOURCE/src/rpc" --python_out="$work" goblin_kv.proto goblin_admin.proto \
    health.proto reflection.proto || exit 1
PYTHONPATH=$work run_cluster_test grpc_calls.py
