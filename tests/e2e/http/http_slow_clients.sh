#!/usr/bin/env bash
# Crowds of slow clients whose objects a proxy has not cached.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/slow_clients.py"
