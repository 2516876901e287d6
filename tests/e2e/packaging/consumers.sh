#!/usr/bin/env bash
# Other projects can use libgoblin in every way that docs/guide/install.md describes: as a CMake subproject,
# and installed, through find_package or pkg-config, shared or static. Each runs the README's example.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../lib/script.sh"
scratch consumers
cd "$work"
unset CFLAGS CMAKE_BUILD_TYPE LD_LIBRARY_PATH DESTDIR
export CMAKE_BUILD_PARALLEL_LEVEL=${JOBS:-2}
! command -v ninja >/dev/null || export CMAKE_GENERATOR=Ninja

quietly() {
    "$@" >"$work/log" 2>&1 || die "$*: $(tail -n 30 "$work/log")"
}

readme() { # language: the block of the README's section on the library
    awk -v start="\`\`\`$1" '/^## / { inside = $0 == "## Library" } /^```$/ { printing = 0 }
        printing; inside && $0 == start { printing = 1 }' "$GOBLIN_SOURCE/README.md"
}

greets() { # what, command...
    [ "$("${@:2}")" = hello ] || die "$1"
    rm -r hello.store
    echo "works: $1"
}

links() { # program, the libraries of Goblin and liburing that it must load
    local found
    found=$(readelf -d "$1" | sed -nE 's/.*NEEDED.*\[(libgoblin|liburing)\.so.*/\1/p' | xargs)
    [ "$found" = "$2" ] || die "$1 loads '$found', not '$2'"
}

app() { # directory, the lines that provide goblin::goblin
    mkdir -p "$1"
    cat >"$1/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 3.25)
project(app C)
$2
add_executable(hello "$work/hello.c")
target_link_libraries(hello PRIVATE goblin::goblin)
add_executable(hello-static "$work/hello.c")
target_link_libraries(hello-static PRIVATE goblin::static -static)
enable_testing()
install(TARGETS hello)
END
}

build_app() { # directory, what, the library that hello loads, cmake's options...
    quietly cmake -S "$1" -B "$1/build" "${@:4}"
    quietly cmake --build "$1/build"
    greets "$2" "$1/build/hello"
    links "$1/build/hello" "$3"
    greets "$2, static" "$1/build/hello-static"
    links "$1/build/hello-static" ''
}

readme c >hello.c

# pkg-config sees only the library's three dependencies.
mkdir pkgconfig
for name in liburing liburcu-bp libxxhash; do
    cp "$(pkg-config --variable=pcfiledir $name)/$name.pc" pkgconfig
done
export PKG_CONFIG_LIBDIR=$work/pkgconfig PKG_CONFIG_PATH=

# ---- as a subproject -----------------------------------------------------------------------------
mkdir origin
cp -r "$GOBLIN_SOURCE"/{CMakeLists.txt,LICENSE,bench,cmake,include,src} origin
export GIT_CONFIG_GLOBAL=/dev/null
quietly git -C origin init -b main
quietly git -C origin add .
quietly git -C origin -c user.name=test -c user.email=test@example.org commit -m Goblin

app parent "include(FetchContent)
FetchContent_Declare(goblin GIT_REPOSITORY \"file://$work/origin\" GIT_TAG main)
FetchContent_MakeAvailable(goblin)"
build_app parent FetchContent liburing -DCMAKE_EXPORT_COMPILE_COMMANDS=ON

commands=parent/build/compile_commands.json
grep -q 'command.*src/engine/' $commands || die 'the library has no compile commands'
! grep -E -- '-Werror| -O| -g ' $commands || die 'Goblin chose a build type or -Werror'
! grep -E -- '(-W|-D|-std|/src).*hello\.c"' <(grep '"command"' $commands | sed "s|$work||g") ||
    die "Goblin's flags reached the parent"
! grep -E '^CMAKE_(BUILD_TYPE:.*=.|INSTALL_LIBDIR)' parent/build/CMakeCache.txt ||
    die "Goblin changed the parent's settings"
[[ $(ctest --test-dir parent/build -N) == *'Total Tests: 0'* ]] || die 'Goblin added tests'
quietly cmake --install parent/build --prefix parent/usr
[ "$(find parent/usr ! -type d)" = parent/usr/bin/hello ] || die 'Goblin added install rules'

# With the directories of FetchContent, so that the objects are not compiled again.
app parent 'add_subdirectory(build/_deps/goblin-src _deps/goblin-build)'
build_app parent add_subdirectory liburing
build_app parent 'add_subdirectory with BUILD_SHARED_LIBS' libgoblin -DBUILD_SHARED_LIBS=ON

# ---- the library alone ---------------------------------------------------------------------------
# Compiling it a second time is slow, so this shows that it consists of what was just built.
quietly cmake -S origin -B alone -DGOBLIN_PROGRAMS=OFF
compiled() { # build directory
    sed -nE 's#.*"file": ".*/(origin|goblin-src)/([^"]*)".*#\2#p' "$1/compile_commands.json" | sort
}
compiled alone | grep -x src/engine/open.c >/dev/null || die 'GOBLIN_PROGRAMS=OFF has no engine'
diff <(compiled alone) <(compiled parent/build) || die 'GOBLIN_PROGRAMS=OFF builds other files'
grep -q goblinConfig.cmake alone/cmake_install.cmake || die 'GOBLIN_PROGRAMS=OFF installs nothing'

# ---- installed -----------------------------------------------------------------------------------
install_library() { # library directory
    quietly cmake parent/build -DGOBLIN_INSTALL=ON -DCMAKE_INSTALL_PREFIX="$work/configured" \
        -DCMAKE_INSTALL_LIBDIR:STRING="$1"
    quietly cmake --install parent/build/_deps/goblin-build
}

with_pkg_config() { # library directory, as installed
    local -x PKG_CONFIG_PATH=$1/pkgconfig
    local flags
    read -ra flags <<<"$(pkg-config --cflags --libs goblin)"
    quietly cc hello.c "${flags[@]}" -o hello
    greets "pkg-config, ${1#"$work"/}" env LD_LIBRARY_PATH="$1" ./hello
    links hello libgoblin
    read -ra flags <<<"$(pkg-config --static --cflags --libs goblin)"
    quietly cc -static hello.c "${flags[@]}" -o hello
    greets "pkg-config --static, ${1#"$work"/}" ./hello
}

# Each layout is staged below DESTDIR and then moved to another prefix.
app finder 'find_package(goblin 0.1 REQUIRED)'
prefix=$work/user/.local
for libdir in lib lib64 "lib/$(cc -dumpmachine)"; do
    DESTDIR=$work/stage install_library "$libdir"
    rm -rf user && mkdir user
    mv "stage$work/configured" "$prefix"
    [ ! -e "$prefix/bin" ] || die 'programs were installed'

    with_pkg_config "$prefix/$libdir"
    if [[ $libdir != */* ]]; then
        greets "the README's commands, $libdir" env HOME="$work/user" bash -ec "$(readme sh)"
    fi
    # Which of the layouts CMake searches below a prefix depends on the distribution.
    where=-Dgoblin_DIR=$prefix/$libdir/cmake/goblin
    [ "$libdir" != lib ] || where=-DCMAKE_PREFIX_PATH=$prefix
    build_app finder "find_package, $libdir" libgoblin "$where"
done

app finder 'find_package(goblin 999 REQUIRED)'
! cmake finder/build >log 2>&1 || die 'find_package accepted a version that is too old'
grep -q 'requested version "999"' <(tr -s ' \n' ' ' <log) || die "$(cat log)"

install_library "$work/absolute"
with_pkg_config "$work/absolute"
