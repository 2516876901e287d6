#!/usr/bin/env bash
# What a slow client has not taken or has sent so far waits on disk, and the origin does not wait.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/spool.py"
