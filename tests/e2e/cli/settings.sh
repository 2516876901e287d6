#!/usr/bin/env bash
# Options that meet an existing store are applied or refused; the defaults of a new store.
exec /usr/bin/python3 -B "$(dirname "$0")/settings.py"
