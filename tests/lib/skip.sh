# shellcheck shell=bash
# How a test script reports what it did not run. scripts/record-junit counts and names every line of
# output that begins with "SKIPPED: ". Sourced, not run.

# Ends the whole test as skipped, or as failed if a check has failed already.
skip() { # reason
    echo "SKIPPED: $*"
    [ "${failures:-0}" -eq 0 ] || exit 1
    exit 77
}

# Reports that one part of the test did not run; the test continues.
skip_part() { # reason
    echo "SKIPPED: $*"
}

# Succeeds if the tool is installed; otherwise reports the part that needs it as skipped.
have() { # tool, the part that needs it
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null && return
    skip_part "$2: $1 is not installed"
    return 1
}
