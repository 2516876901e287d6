#!/usr/bin/env bash
# --s3: host names, spellings of keys, what writes purge, and changing credentials.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/s3_requests.py"
