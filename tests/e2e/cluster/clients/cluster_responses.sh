#!/usr/bin/env bash
# A node whose responses together exceed its memory: see responses.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
need_grpc goblin_kv.proto
run_cluster_test clients/responses.py
