#!/usr/bin/env bash
# `cluster start` on hosts with names: see names.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
isolate -mn ip link add near type veth peer name far || skip 'cannot make namespaces with a veth pair'
run_cluster_test membership/names.py
