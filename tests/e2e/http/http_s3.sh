#!/usr/bin/env bash
# --s3 with boto3, in front of a mock that checks signatures.
exec /usr/bin/python3 -B "$(dirname "$0")/proxy/s3.py"
