#!/usr/bin/env bash
# The programs start on large hosts, under tight limits and with closed standard descriptors.
exec /usr/bin/python3 -B "$(dirname "$0")/startup.py"
