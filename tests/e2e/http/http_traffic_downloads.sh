#!/usr/bin/env bash
# Seeded downloads through --proxy from origins that count requests; GOBLIN_SEED and GOBLIN_ROUNDS vary it.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/traffic_downloads.py"
