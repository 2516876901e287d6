# Goblin: one library target per room; arrows point one way (see ARCHITECTURE.md).
cmake_minimum_required(VERSION 3.25)
set(version_header ${CMAKE_CURRENT_SOURCE_DIR}/include/goblin/version.h)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${version_header})
file(STRINGS ${version_header} version REGEX "^#define GOBLIN_VERSION_STRING")
string(REGEX MATCH "[0-9]+\\.[0-9]+\\.[0-9]+" version "${version}")
project(goblin VERSION ${version} LANGUAGES C
    DESCRIPTION "an object store and cache for hosts with little RAM and a fast local SSD")

option(GOBLIN_TESTS "build the tests" ON)
option(GOBLIN_WERROR "treat warnings as errors" OFF)
set(GOBLIN_SANITIZE "" CACHE STRING "address,undefined | thread | (empty)")
option(GOBLIN_FUZZ "build libFuzzer targets (clang only)" OFF)

set(CMAKE_C_STANDARD 17)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
include(GNUInstallDirs)
include(cmake/goblin.cmake)

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(URING REQUIRED IMPORTED_TARGET liburing)
pkg_check_modules(URCU REQUIRED IMPORTED_TARGET liburcu-bp)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(SYSTEMD REQUIRED IMPORTED_TARGET libsystemd)
pkg_check_modules(MHD REQUIRED IMPORTED_TARGET libmicrohttpd)
pkg_check_modules(GNUTLS REQUIRED IMPORTED_TARGET gnutls)
pkg_check_modules(CURL REQUIRED IMPORTED_TARGET libcurl)
pkg_check_modules(INIH REQUIRED IMPORTED_TARGET inih)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
pkg_check_modules(PROTOBUF_C REQUIRED IMPORTED_TARGET libprotobuf-c)

goblin_room(base)
goblin_room(proto base)
goblin_room(engine base PkgConfig::URING PkgConfig::URCU PkgConfig::XXHASH Threads::Threads)
include(cmake/protobuf.cmake)
goblin_room(client base goblin_rpc PkgConfig::NGHTTP2 PkgConfig::GNUTLS Threads::Threads)

goblin_room(server goblin_proto goblin_engine PkgConfig::UV PkgConfig::SYSTEMD PkgConfig::MHD
    PkgConfig::GNUTLS PkgConfig::CURL goblin_rpc PkgConfig::NGHTTP2)
goblin_embed(server http/status.html gb_http_page)

# The guards in src/cluster are written for this one version; older ones lose acknowledged writes.
pkg_check_modules(RAFT QUIET IMPORTED_TARGET raft=0.22.1)
file(GLOB_RECURSE cluster_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/cluster/*.c)
if(NOT RAFT_FOUND)
    message(STATUS "libraft 0.22.1 was not found: building without cluster support")
elseif(cluster_sources)
    goblin_room(cluster goblin_server PkgConfig::RAFT)
    target_compile_definitions(goblin_cluster PUBLIC GOBLIN_CLUSTER)
endif()

if(EXISTS ${CMAKE_SOURCE_DIR}/src/cli/goblin.c)
    goblin_program(goblin cli goblin_server PkgConfig::INIH PkgConfig::JANSSON
        $<TARGET_NAME_IF_EXISTS:goblin_cluster>)
    target_compile_definitions(goblin_cli PRIVATE GOBLIN_VERSION="${PROJECT_VERSION}")
endif()
if(EXISTS ${CMAKE_SOURCE_DIR}/src/bench/main.c)
    goblin_program(goblin-bench bench goblin_engine goblin_client PkgConfig::JANSSON ${CMAKE_DL_LIBS} m)
endif()

include(cmake/install.cmake)

if(GOBLIN_TESTS)
    enable_testing()
    add_subdirectory(tests)
endif()
