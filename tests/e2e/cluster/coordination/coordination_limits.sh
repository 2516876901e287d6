#!/usr/bin/env bash
# A full node of the least memory: ranges work, and a watch of too many TTLs is refused.
exec "$(dirname "$0")/coordination.sh" limits
