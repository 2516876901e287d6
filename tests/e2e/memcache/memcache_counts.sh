#!/usr/bin/env bash
# The statistics that tell why a get missed or a connection ended: see dropin/counts.py.
exec /usr/bin/python3 -B "$(dirname "$0")/dropin/counts.py"
