#!/usr/bin/env bash
# Three nodes behind twemproxy, HAProxy and nginx, with one killed.
exec python3 -B "$(dirname "$0")/dropin/fleet.py"
