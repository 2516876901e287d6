#!/usr/bin/env bash
# Many prefix watches that start together on a small node: see listings.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto goblin_coordination.proto
run_cluster_test coordination/listings.py
