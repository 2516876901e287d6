#!/usr/bin/env bash
# --proxy under seeded concurrent traffic; GOBLIN_SEED and GOBLIN_ROUNDS vary it.
exec python3 -B "$(dirname "$0")/proxy/traffic.py"
