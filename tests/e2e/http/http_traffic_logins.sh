#!/usr/bin/env bash
# Concurrent clients of an origin whose logins hold for a connection.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/traffic_logins.py"
