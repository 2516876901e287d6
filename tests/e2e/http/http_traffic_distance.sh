#!/usr/bin/env bash
# The traffic of http_traffic_pages.sh, with clients and an origin at a round trip of 20 ms; needs root.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/traffic.py" 128K 20
