#!/usr/bin/env bash
# What a proxy makes of each kind of answer to a page request.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/page_answers.py"
