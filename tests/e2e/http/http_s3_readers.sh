#!/usr/bin/env bash
# --s3 keeps one copy of each version, and gives each reader its own permission and headers.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/s3_readers.py"
