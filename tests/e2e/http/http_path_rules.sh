#!/usr/bin/env bash
# --bypass-path, --drop-cookies, --path-ttl and --drop-query.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/path_rules.py"
