#!/usr/bin/env bash
# scripts/toolchain fetches GCC or CMake only if the host's is too old, and says when it cannot.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

stub() { # name, body
    printf '#!/bin/sh\n%s\n' "$2" >"$root/bin/$1"
    chmod +x "$root/bin/$1"
}
host() { # exit status of the compiler's version check, version of CMake
    fresh bin scripts
    cp "$house/scripts/toolchain" "$root/scripts"
    for tool in awk bash cat chmod dirname ln mkdir rm sort uname; do
        ln -s "$(command -v "$tool")" "$root/bin"
    done
    stub cc "cat >/dev/null; exit $1"
    stub cmake "echo cmake version $2"
}
toolchain() {
    env -u CC PATH="$root/bin" "$@" "$root/scripts/toolchain"
}

for version in 4.4.0 4.10.1 5.0.0; do
    host 0 $version
    passes "CMake $version is enough" toolchain
    passes 'and nothing is installed' test ! -e "$root/build"
done
host 0 4.3.9
refuses 'an old CMake without micromamba' 'needs CMake 4.4' toolchain
host 1 4.4.0
refuses 'an old compiler without micromamba' 'needs GCC 16' toolchain
refuses 'an old compiler that the user chose' 'CC is cc' toolchain CC=cc

host 0 3.25.1
stub micromamba "echo \"\$*\" >>$root/fetched"
passes 'an old CMake with micromamba' toolchain
passes 'CMake is fetched' grep -q 'channel conda-forge .* cmake=4.4$' "$root/fetched"
passes 'and nothing else' test "$(wc -l <"$root/fetched")" = 1
passes 'its command is where the Makefile looks' test -L "$root/build/toolchain/bin/cmake"

host 0 3.25.1
stub micromamba 'echo no network; exit 1'
refuses 'a failed download' 'no network' toolchain

if [ -x /usr/bin/gcc-12 ]; then
    refuses 'GCC 12 in CMake itself' 'Goblin needs GCC 16' \
        cmake -S "$house" -B "$root/old" -DCMAKE_C_COMPILER=/usr/bin/gcc-12
fi
