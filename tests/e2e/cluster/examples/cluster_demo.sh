#!/usr/bin/env bash
# What `make cluster` shows works.
set -euo pipefail
"$GOBLIN_SOURCE/scripts/cluster-demo" "$GOBLIN"
