#!/usr/bin/env bash
# What an origin sees of a proxy's clients, and what its operator sees of the origin.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/forwarding.py"
