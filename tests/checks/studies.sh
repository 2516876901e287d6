#!/usr/bin/env bash
# Tests scripts/studies, which generates the benchmark tables in docs/benchmarks, and checks those
# pages.
#
# studies.py tests the script on made-up results. Then each real page must have every row of the
# published benchmark that it repeats, and the README's chart must show the current figures. $house
# is the source tree, and `passes WHAT COMMAND` requires that the command succeeds.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

"$house/tests/e2e/lib/run.py" "$house/tests/checks/studies.py"

passes 'the cluster page' /usr/bin/python3 -B "$house/scripts/studies" check cluster
passes 'the study' /usr/bin/python3 -B "$house/scripts/studies" check study
passes 'the key-value page' /usr/bin/python3 -B "$house/scripts/studies" check kv
passes "the README's chart" "$house/scripts/readme-chart" --check
