#!/usr/bin/env bash
# Odd requests, clients that leave, interim responses and resumed TLS sessions.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/transport.py"
