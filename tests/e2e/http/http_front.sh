#!/usr/bin/env bash
# --proxy: trusted proxies, Accept-Encoding, repeated headers and closed connections.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/front.py"
