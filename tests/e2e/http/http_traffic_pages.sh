#!/usr/bin/env bash
# --proxy with pages under seeded concurrent traffic; GOBLIN_SEED and GOBLIN_ROUNDS vary it.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/traffic.py" 128K
