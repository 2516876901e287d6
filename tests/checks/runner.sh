#!/usr/bin/env bash
# Tests the runner of the Python tests, tests/e2e/lib/run.py, on a sample file with a case for each
# outcome.
#
# The runner must select cases by name, and report failures and skips in its output and its exit
# status. It must also notice a sanitizer's report in a log, and end the processes that a test
# leaves running.
#
# $house is the source tree, and $root a scratch directory. `passes WHAT COMMAND` requires that the
# command succeeds, and `refuses WHAT TEXT COMMAND` that it fails with TEXT in its output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/lib/script.sh
. "$house/tests/lib/script.sh"
unset TEST_CASE

cat >"$root/sample.py" <<'END'
import contextlib, pathlib, subprocess, sys, unittest
from testbed import WORK, need_tools

fixture = lambda: contextlib.nullcontext("given")

class Methods(unittest.TestCase):
    def test_subtest(self):
        with self.subTest(part=1):
            self.fail("in a part")

def test_passes(value): assert value == "given"
def test_fails(_): assert False, "as it must"
def test_exits(_): sys.exit(0)
def test_skips(_): need_tools("no-such-tool")
def test_report(_): pathlib.Path(WORK, "node.log").write_text("==1==ERROR: AddressSanitizer: sample\n")
def test_leaves(_): print("pid", subprocess.Popen(["sleep", "600"], stdout=-3, stderr=-3).pid)
def manual_tool(_): pass
END
run() { # cases...
    "$house/tests/e2e/lib/run.py" "$root/sample.py" "$@"
}
ends_with() { # status, a line of the output, cases...
    local status=0
    run "${@:3}" >"$root/output" 2>&1 || status=$?
    cat "$root/output"
    [ "$status" = "$1" ] && grep -qxF "$2" "$root/output"
}
has_ended() { # process id
    ! grep -qs '^State:.[^Z]' "/proc/$1/status"
}

passes 'the list' diff <(run --list) <(printf '%s\n' Methods.test_subtest test_{passes,fails,exits,skips,report,leaves})
passes 'one case' ends_with 0 'cases: 1 passed, 0 failed, 0 skipped' passes
passes 'a manual case' ends_with 0 manual_tool manual_tool
passes 'a failure' ends_with 1 'FAILED: test_fails' passes fails skips
passes 'a failed subtest' ends_with 1 'AssertionError: in a part' subtest
passes 'an early exit' ends_with 1 'FAILED: test_exits' exits
passes 'a skipped case' ends_with 0 'SKIPPED: test_skips: no-such-tool is not installed' passes skips
passes 'only skips' ends_with 77 'cases: 0 passed, 0 failed, 1 skipped' skips
refuses "a sanitizer's report" AddressSanitizer run report
refuses 'a name that matches nothing' 'no case' run absent
TEST_CASE=fails refuses 'a case from the environment' '0 passed, 1 failed' run
pid=$(run leaves | awk '$1 == "pid" { print $2 }')
passes 'a process that was left ends' eventually has_ended "${pid:?}"
