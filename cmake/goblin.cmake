# Helpers: warnings, rooms, programs.
add_compile_definitions(_GNU_SOURCE GOBLIN_VERSION="${PROJECT_VERSION}")
add_compile_options(-Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wstrict-prototypes
    -Wmissing-prototypes -Wvla -fno-omit-frame-pointer)
if(CMAKE_C_COMPILER_ID STREQUAL "Clang")
    # These are rules of C++. In C an enumerator is an int, and Goblin names its constants with them.
    add_compile_options(-Wno-enum-compare-conditional -Wno-enum-enum-conversion
        -Wno-enum-float-conversion)
endif()
if(GOBLIN_WERROR)
    add_compile_options(-Werror)
endif()
if(GOBLIN_DEV_ASSERTS)
    add_compile_definitions(GB_DEV_ASSERTS=1)
endif()
if(GOBLIN_FUZZ)
    add_compile_options(-fsanitize=fuzzer-no-link)
endif()
if(GOBLIN_COVERAGE)
    add_compile_options(--coverage -fprofile-update=atomic)
    add_link_options(--coverage)
endif()
if(GOBLIN_SANITIZE)
    # Reports need only line tables, and clang compiles a quarter faster without the rest.
    add_compile_options(-fsanitize=${GOBLIN_SANITIZE} -fno-sanitize-recover=all -g1)
    add_link_options(-fsanitize=${GOBLIN_SANITIZE})
    # Relocating the sanitizers' tables takes a quarter of a short run, and tests make thousands.
    if(GOBLIN_SANITIZE MATCHES "address")
        string(APPEND CMAKE_EXE_LINKER_FLAGS " -no-pie")
    endif()
endif()
if(GOBLIN_TESTS)
    # Each test is a program: lld, where it is, links them in half of the default linker's time.
    include(CheckLinkerFlag)
    check_linker_flag(C -fuse-ld=lld GOBLIN_LLD)
    if(GOBLIN_LLD)
        add_link_options(-fuse-ld=lld)
    endif()
endif()

# A room is a static library goblin_<name> of all C files in src/<name>, linked against the rooms
# and libraries that follow.
function(goblin_room name)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/src/${name}/*.c)
    add_library(goblin_${name} STATIC ${sources})
    target_include_directories(goblin_${name} PUBLIC ${PROJECT_SOURCE_DIR}/src
        ${PROJECT_SOURCE_DIR}/include)
    set_target_properties(goblin_${name} PROPERTIES POSITION_INDEPENDENT_CODE ON)
    # Lets gcc inline a function within its file although the code is position-independent.
    target_compile_options(goblin_${name} PRIVATE -fno-semantic-interposition)
    foreach(dep ${ARGN})
        if(dep STREQUAL "base")
            target_link_libraries(goblin_${name} PUBLIC goblin_base)
        else()
            target_link_libraries(goblin_${name} PUBLIC ${dep})
        endif()
    endforeach()
endfunction()

# Adds the bytes of the file `source` to a room's library, as `const unsigned char <symbol>[]` and
# `const size_t <symbol>_len`.
function(goblin_embed room source symbol)
    set(made ${PROJECT_BINARY_DIR}/embedded/${symbol}.c)
    file(CONFIGURE OUTPUT ${made} CONTENT [[
#include <stddef.h>
extern const unsigned char ${symbol}[];
extern const size_t ${symbol}_len;
const unsigned char ${symbol}[] = {
#embed "${source}"
};
const size_t ${symbol}_len = sizeof(${symbol});
]])
    target_sources(goblin_${room} PRIVATE ${made})
endfunction()

# A program is all C files in and below the folder of its file `main`. The others form the library
# goblin_<folder>, so that tests can link them. The libraries that it needs follow.
function(goblin_program name main)
    set(main ${PROJECT_SOURCE_DIR}/${main})
    get_filename_component(folder ${main} DIRECTORY)
    get_filename_component(room ${folder} NAME)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${folder}/*.c)
    list(REMOVE_ITEM sources ${main})
    add_library(goblin_${room} STATIC ${sources})
    target_link_libraries(goblin_${room} PUBLIC ${ARGN})
    add_executable(${name} ${main})
    target_link_libraries(${name} PRIVATE goblin_${room})
endfunction()

# The shared library lib<name>.so, whose objects follow. It exports its public functions under one
# symbol version, such as GOBLIN_0.8 or GOBLIN_CLIENT_0.8. So the loader refuses a program that was
# linked against another minor release, and may have other structs (ADR 26).
function(goblin_shared_library target name)
    string(REPLACE "-" "_" prefix ${name})
    string(TOUPPER ${prefix}_${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR} symbol_version)
    set(map ${PROJECT_BINARY_DIR}/lib${name}.map)
    file(CONFIGURE OUTPUT ${map} CONTENT "${symbol_version} { global: ${prefix}_*; local: *; };\n")
    add_library(${target} SHARED ${ARGN})
    target_include_directories(${target} INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>)
    target_link_options(${target} PRIVATE LINKER:--version-script=${map})
    # A sanitizer, ours or that of an enclosing project, leaves symbols for the program to define.
    if(PROJECT_IS_TOP_LEVEL AND NOT GOBLIN_SANITIZE)
        target_link_options(${target} PRIVATE LINKER:-z,defs)
    endif()
    set_target_properties(${target} PROPERTIES
        OUTPUT_NAME ${name}
        LINKER_LANGUAGE C
        LINK_DEPENDS ${map}
        VERSION ${PROJECT_VERSION}
        SOVERSION ${PROJECT_VERSION_MAJOR})
endfunction()
