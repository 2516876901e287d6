#!/usr/bin/env bash
# A login that holds for a connection to the origin, as with NTLM, serves only its own client.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/logins.py"
