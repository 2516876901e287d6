#!/usr/bin/env bash
# scripts/tally cannot be talked into success: not by failures, not by silence.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
unset CI
export GOBLIN_RESULTS=$root/results
record=$house/scripts/record
tally=$house/scripts/tally

refuses 'a run without steps' '0 passed, 0 failed' "$tally" 0
"$record" checks 0 0
refuses 'a run in which nothing ran' '0 passed, 0 failed' "$tally" 0
"$record" checks 4 0
"$record" dev 30 0
passes 'a good run' "$tally" 0
passes 'its sum' grep -qx '34 passed, 0 failed, 0 skipped' <("$tally" 0)
refuses 'a run that broke between steps' '34 passed, 1 failed' "$tally" 2
"$record" asan 29 1
refuses 'a run with a failure' '63 passed, 1 failed' "$tally" 0
"$record" dev 31 0
refuses 'a step noted twice counts once' '64 passed, 1 failed' "$tally" 0

# ---- skips, from a real run of ctest -------------------------------------------------------------
fresh project
cat >"$root/project/CTestTestfile.cmake" <<'END'
add_test(passes true)
add_test(whole bash -c "echo 'SKIPPED: no tool'; exit 77")
add_test(silent bash -c "exit 77")
add_test(part bash -c "seq 100000; echo 'SKIPPED: one part'; seq 100000")
add_test(cmocka printf "[  SKIPPED ] %s\\n" a_case "1 test(s), listed below:" a_case)
add_test(absent /nonexistent)
set_tests_properties(whole silent PROPERTIES SKIP_RETURN_CODE 77)
END
run_ctest() { # ctest's arguments
    ctest --test-dir "$root/project" --output-junit junit.xml --test-output-size-passed 100000000 \
        "$@" >/dev/null 2>&1 || true
    "$house/scripts/record-junit" dev "$root/project/junit.xml" >/dev/null
}
run_ctest
refuses 'a test that cannot be started' '3 passed, 1 failed, 4 skipped' "$tally" 0
run_ctest -E absent
"$tally" 0 >"$root/totals"
for line in '3 passed, 0 failed, 4 skipped' '    skipped: whole: no tool' \
    '    skipped: silent: the whole test' '    skipped: part: one part' '    skipped: cmocka: a_case'; do
    passes "the line '$line'" grep -qxF -- "$line" "$root/totals"
done
export CI=true GOBLIN_ALLOWED_SKIPS=$root/allowed
printf '%s\n' 'whole: no * # a reason' 'silent: * # a reason' 'part: one part # a reason' >"$root/allowed"
refuses 'in CI, a skip that is not listed' '3 passed, 1 failed, 3 skipped' "$tally" 0
echo 'cmocka: a_case' >>"$root/allowed"
refuses 'in CI, a skip listed without a reason' 'allowed-skips.txt: cmocka: a_case' "$tally" 0
echo 'cmocka: a_case # a reason' >>"$root/allowed"
passes 'in CI, skips that are all listed' "$tally" 0

# ---- the totals quote why a test failed ----------------------------------------------------------
cat >"$root/project/CTestTestfile.cmake" <<'END'
add_test(passes true)
add_test(midway bash -c "seq 1000; echo '[  ERROR   ] --- 19 is not 20'; seq 1000; exit 1")
add_test(at_the_end bash -c "seq 1000; echo 'no answer'; exit 1")
add_test(deep bash -c "echo Traceback; seq 1000; echo 'KeyError: 7'; exit 1")
END
run_ctest
for line in 'FAILED: midway' '19 is not 20' 'KeyError: 7' 'FAILED: at_the_end' 'no answer'; do
    refuses "the line '$line'" "$line" "$tally" 0
done
passes 'the sum stays last' test "$("$tally" 0 | tail -n 1)" = '1 passed, 3 failed, 0 skipped'
run_ctest -R passes
passes 'a step that passes later quotes nothing' test "$("$tally" 0 | wc -l)" -eq 2
