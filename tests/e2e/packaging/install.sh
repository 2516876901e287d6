#!/usr/bin/env bash
# What `make install` leaves is enough to build and run a C and a C++ program, shared and static,
# and libgoblin.so shows what the public headers declare: all of it and nothing else.
set -euo pipefail
# shellcheck source=tests/lib/skip.sh
. "$(dirname "$0")/../../lib/skip.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cmake --install "$GOBLIN_BUILD" --prefix "$work/usr" >"$work/log" || {
    cat "$work/log"
    exit 1
}
pc=$(find "$work/usr" -name goblin.pc)
lib=$(cd "$(dirname "$pc")/.." && pwd)
export PKG_CONFIG_PATH
PKG_CONFIG_PATH=$(dirname "$pc")

for file in bin/goblin include/goblin/goblin.h share/doc/goblin/LICENSE share/goblin/serve.ini \
    share/goblin/proto/goblin_kv.proto share/goblin/proto/goblin_admin.proto \
    share/goblin/proto/goblin_coordination.proto \
    share/goblin/monitoring/{alerts.yml,dashboard.json} lib/systemd/system/goblin{,-user}.service; do
    [ -e "$work/usr/$file" ] || {
        echo "not installed: $file"
        exit 1
    }
done

# The units as systemd reads them, with the program that was installed; it has to find fault with a
# bad one.
if have systemd-analyze 'the unit file'; then
    for file in share/goblin/goblin-node.service lib/systemd/system/goblin.service; do
        unit=$work/usr/$file
        grep -q "^ExecStart=$work/usr/bin/goblin " "$unit"
        said=$(systemd-analyze verify --man=no "$unit" 2>&1 | grep -F "${file##*/}" || true)
        if [ -n "$said" ]; then
            echo "$said"
            exit 1
        fi
    done
    sed 's/^ProtectHome=.*/ProtectHome=perhaps/' "$unit" >"$work/goblin-bad.service"
    systemd-analyze verify --man=no "$work/goblin-bad.service" 2>&1 | grep -qi 'protect home' || {
        echo 'systemd-analyze finds nothing wrong with a bad unit'
        exit 1
    }
fi

grep -hoE '\bgoblin_[a-z0-9_]+\(' "$work"/usr/include/goblin/*.h | tr -d '(' | sort -u >"$work/named"
nm -D --defined-only --format=posix "$lib/libgoblin.so" | awk '$2 == "T" { print $1 }' |
    sed 's/@.*//' | sort -u >"$work/shown"
if ! diff "$work/named" "$work/shown" >"$work/diff"; then
    echo 'named by the headers (<) but not shown by libgoblin.so (>), or the other way round:'
    cat "$work/diff"
    exit 1
fi
nm -D --defined-only --format=posix "$lib/libgoblin.so" | awk '$2 != "T" && $2 != "A"' >"$work/data"
if [ -s "$work/data" ]; then
    echo 'libgoblin.so shows more than functions:'
    cat "$work/data"
    exit 1
fi
readelf -d "$lib/libgoblin.so" | grep -q NODELETE # threads may end after a dlclose
readelf -d "$lib/libgoblin.so" | grep -q 'SONAME.*libgoblin\.so\.[0-9]*\]'

warn=(-Wall -Wextra -Wpedantic -Werror)
read -ra shared <<<"$(pkg-config --cflags --libs goblin)"
read -ra static <<<"$(pkg-config --static --cflags --libs goblin)"
static=("${static[@]/#-lgoblin/-l:libgoblin.a}")
examples=$GOBLIN_SOURCE/examples

try() { # what it prints, what it is, compiler and its flags...
    local wanted=$1 what=$2 printed
    shift 2
    "$@" -o "$work/program"
    printed=$(cd "$work" && LD_LIBRARY_PATH=$lib "$work/program" "$work/store")
    rm -rf "$work/store"
    if [ "$printed" != "$wanted" ]; then
        echo "$what printed: $printed"
        exit 1
    fi
    echo "$what works"
}
try 'hello from disk' 'C, shared' gcc -std=c17 "${warn[@]}" "$examples/hello.c" "${shared[@]}"
try 'hello from disk' 'C, static' gcc -std=c17 "${warn[@]}" "$examples/hello.c" "${static[@]}"
awk '/^```$/ { printing = 0 } printing; /^```c$/ { printing = 1 }' "$GOBLIN_SOURCE/README.md" \
    >"$work/readme.c"
try 'hello' "the README's example" gcc -std=c17 "${warn[@]}" "$work/readme.c" "${shared[@]}"
guide() { # language: the blocks of docs/guide/library.md that are marked so
    awk -v start='```'"$1" '/^```$/ { printing = 0 } printing; $0 == start { printing = 1 }' \
        "$GOBLIN_SOURCE/docs/guide/library.md"
}
guide c >"$work/guide.c"
try "$(guide text)" "the library guide" gcc -std=c17 "${warn[@]}" "$work/guide.c" "${shared[@]}"
try 'hello from C++' 'C++, shared' g++ -std=c++11 "${warn[@]}" "$examples/hello.cc" "${shared[@]}"
try 'hello from C++' 'C++, static' g++ -std=c++11 "${warn[@]}" "$examples/hello.cc" "${static[@]}"

# GOBLIN_LITERAL takes literals and arrays, and refuses pointers.
compiles() { # compiler and language, then the declaration of `text`
    echo "#include <goblin/goblin.h>
size_t len(void) { $3; return GOBLIN_LITERAL(text).len + GOBLIN_LITERAL(\"a\").len; }" |
        "$1" -x "$2" -fsyntax-only -I"$work/usr/include" - 2>/dev/null
}
for compiler in gcc:c g++:c++; do
    compiles "${compiler%:*}" "${compiler#*:}" 'const char text[] = "key"'
    compiles "${compiler%:*}" "${compiler#*:}" 'char text[] = "key"'
    for pointer in 'const char *text = "key"' 'const char *const text = "key"' 'char *text = 0'; do
        if compiles "${compiler%:*}" "${compiler#*:}" "$pointer"; then
            echo "${compiler%:*} takes GOBLIN_LITERAL of $pointer"
            exit 1
        fi
    done
done

# libgoblin-client shows what its header declares, and the example builds. With no cluster to talk
# to, it is only run far enough to refuse an address; cluster_client.sh runs the rest.
grep -oE '\bgoblin_client_[a-z_]+\(' "$work/usr/include/goblin-client.h" | tr -d '(' |
    sort -u >"$work/named"
nm -D --defined-only --format=posix "$lib/libgoblin-client.so" | awk '$2 != "A" { print $1 }' |
    sed 's/@.*//' | sort -u | diff "$work/named" -
read -ra client <<<"$(pkg-config --cflags --libs goblin-client)"
gcc -std=c17 "${warn[@]}" "$examples/cluster_client.c" "${client[@]}" -o "$work/program"
printed=$(LD_LIBRARY_PATH=$lib "$work/program" no-port 2>&1) || true
[[ $printed == *HOST:PORT* ]] || {
    echo "the client's example printed: $printed"
    exit 1
}
echo 'the client library works'

# consumers.sh tries the other CMake targets.
mkdir "$work/app"
cat >"$work/app/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 3.16)
project(app C)
find_package(goblin REQUIRED)
add_executable(app "$examples/cluster_client.c")
target_link_libraries(app PRIVATE goblin::client)
END
cmake -S "$work/app" -B "$work/app/build" -DCMAKE_PREFIX_PATH="$work/usr" >"$work/log"
cmake --build "$work/app/build"
[[ $("$work/app/build/app" no-port 2>&1) == *HOST:PORT* ]]
echo 'goblin::client works'
