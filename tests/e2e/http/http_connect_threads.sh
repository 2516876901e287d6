#!/usr/bin/env bash
# Connections to the origin that fail, from several event loops at once.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/connect.py"
