#!/usr/bin/env bash
# Downloads that a proxy cuts into pages from one response, and their repair.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/runs.py"
