#!/usr/bin/env bash
# --origin-redirects: a followed redirect is part of the response.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/redirects.py"
