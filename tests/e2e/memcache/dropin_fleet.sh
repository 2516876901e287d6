#!/usr/bin/env bash
# Three nodes behind twemproxy, HAProxy and nginx, with one killed.
exec /usr/bin/python3 -B "$(dirname "$0")/dropin/fleet.py"
