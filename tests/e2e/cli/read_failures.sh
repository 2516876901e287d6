#!/usr/bin/env bash
# What clients and commands see of damaged values and of a drive that fails for a while.
exec /usr/bin/python3 -B "$(dirname "$0")/read_failures.py" "$@"
