#!/usr/bin/env bash
# Which clients of a proxy share a response or a fetch, and that each gets all of it.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/sharing.py"
