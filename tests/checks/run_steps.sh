#!/usr/bin/env bash
# scripts/run-steps fails if any step fails or is lost, and always ends with the totals.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
unset CI GOBLIN_IN_STEPS GOBLIN_RESULTS MAKEFLAGS

fresh scripts tests
cp "$house"/scripts/{run-steps,record,tally} "$root/scripts"
cp "$house/tests/allowed-skips.txt" "$root/tests"
# The parent of a step's make is the script, or its shell for the background steps.
cat >"$root/Makefile" <<'END'
good other:; @scripts/record $@ 1 0
bad:; @false
nested:; @scripts/run-steps other
lost:; @kill -KILL $$(awk '{ print $$4 }' /proc/$$PPID/stat)
ended:; @kill -TERM $$(awk '{ print $$4 }' /proc/$$PPID/stat)
END
steps=$root/scripts/run-steps

passes 'a nested run keeps the results' test "$("$steps" good nested | tail -n 1)" = \
    '2 passed, 0 failed, 0 skipped'
refuses 'a failed step before a good one' '1 passed, 1 failed' "$steps" bad good
refuses 'a failed step in the background' '1 passed, 1 failed' "$steps" +bad good
refuses 'background steps that were killed' '1 passed, 1 failed' "$steps" +lost +other good wait
refuses 'a run that was ended' '1 passed, 1 failed' "$steps" good ended other
