#!/usr/bin/env bash
# The cluster's command line refuses what is wrong, and peers use mutual TLS: see options.py.
set -uo pipefail
# shellcheck source=tests/e2e/cluster/lib_cluster.sh
. "$(dirname "$0")/../lib_cluster.sh"
run_cluster_test membership/options.py
