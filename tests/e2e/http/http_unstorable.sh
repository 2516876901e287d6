#!/usr/bin/env bash
# Values that the store cannot take; see proxy/unstorable.py.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/unstorable.py"
