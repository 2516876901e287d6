#!/usr/bin/env bash
# What memcached's clients and scripts rely on: long lines of keys, logins, -h and a prompt exit.
exec /usr/bin/python3 -B "$(dirname "$0")/dropin/clients.py"
