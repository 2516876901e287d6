#!/usr/bin/env bash
# Tests scripts/check-links, which refuses links to pages and headings that do not exist.
#
# `says` builds a scratch tree in $root with one page and one file of links; $house is the real
# tree. `passes WHAT COMMAND` requires that the checker accepts the scratch tree, and `refuses WHAT
# TEXT COMMAND` that it fails with TEXT in its output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
check=("$house/scripts/check-links" "$root")

says() { # file, text
    fresh src docs/guide
    printf '%s\n' '# Sizing' "## The \`--memory\` promise" '## Sizing' '```' '# a comment' '```' \
        >"$root/docs/guide/sizing.md"
    echo "$2" >"$root/$1"
}

says docs/README.md '[a](guide/sizing.md#the---memory-promise) [b](guide/sizing.md#sizing-1) [c](https://x.test/y.md)'
passes 'links to headings' "${check[@]}"
says docs/README.md '[a](sizing.md)'
refuses 'a page that has moved' 'no file' "${check[@]}"
says docs/README.md '[a](guide/sizing.md#a-comment)'
refuses 'a line of an example as a heading' 'no heading' "${check[@]}"
says docs/README.md '[a](#sizing)'
refuses 'a heading of another page' 'no heading' "${check[@]}"
says src/message.c '"see docs/guide/sizing.md#sizing."'
passes 'a path in a message' "${check[@]}"
says src/message.c '"see docs/guide/sizing.md#gone"'
refuses 'a message that names no heading' 'no heading' "${check[@]}"
