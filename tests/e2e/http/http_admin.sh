#!/usr/bin/env bash
# --admin, --drain-delay, entity tags, and what S3, WebDAV and Basic clients get from the store.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/admin.py"
