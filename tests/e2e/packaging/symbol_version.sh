#!/usr/bin/env bash
# Each shared library exports its functions under one symbol version, which is named after the minor
# release. So a program that was linked against another release is refused before it runs.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
scratch symbol-version
cd "$work"
release=$(sed -nE 's/^#define GOBLIN_VERSION_STRING "([0-9]+\.[0-9]+)\..*/\1/p' \
    "$GOBLIN_SOURCE/include/goblin/version.h")

# Links a program against a stand-in for one release of the library, and runs it with the real one.
run_linked_against() { # library, one of its functions, symbol version
    echo "const char *$2(int status) { return 0; }" >other.c
    echo "$3 { global: $2; };" >other.map
    cc -shared -fPIC other.c -Wl,-soname,"lib$1.so.0" -Wl,--version-script=other.map -o other.so
    echo "int puts(const char *); const char *$2(int); int main(void) { puts(\"ran\"); return !$2(1); }" >program.c
    cc program.c ./other.so -o program
    LD_LIBRARY_PATH=$GOBLIN_BUILD ./program 2>&1
}

check_library() { # library, one of its functions, the symbol version without its number
    local versions printed other
    versions=$(nm -D --defined-only --format=posix "$GOBLIN_BUILD/lib$1.so" |
        awk '$2 != "A" { sub(/^[^@]*@*/, "", $1); print $1 }' | sort -u | xargs)
    [ "$versions" = "$3_$release" ] || die "lib$1.so has the symbol versions $versions"
    [ "$(run_linked_against "$1" "$2" "$3_$release")" = ran ] || die "lib$1.so refuses its own release"
    for other in "$3_0" "$3_0.7" "$3_0.999"; do
        ! printed=$(run_linked_against "$1" "$2" "$other") || die "lib$1.so accepts $other"
        [[ $printed == *"lib$1.so.0: version \`$other' not found"* && $printed != ran* ]] ||
            die "with $other: $printed"
    done
}

check_library goblin goblin_strerror GOBLIN
check_library goblin-client goblin_client_strerror GOBLIN_CLIENT
