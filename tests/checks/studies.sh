#!/usr/bin/env bash
# scripts/studies writes the right tables from results, and refuses a page that lacks a published row.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

"$house/tests/e2e/lib/run.py" "$house/tests/checks/studies.py"

passes 'the cluster page' /usr/bin/python3 -B "$house/scripts/studies" check cluster
passes 'the study' /usr/bin/python3 -B "$house/scripts/studies" check study
passes 'the key-value page' /usr/bin/python3 -B "$house/scripts/studies" check kv
passes "the README's chart" "$house/scripts/readme-chart" --check
