#!/usr/bin/env bash
# The start script of the docs, new addresses and the verdict: see provisioning.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test membership/provisioning.py "$programs/../../../docs/guide/cluster-growth.md"
