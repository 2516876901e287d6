#!/usr/bin/env bash
# What release 0.3 cached with --proxy and --s3.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/released.py"
