# goblin, goblin-bench and libgoblin-client, with the modules and libraries that only they need.
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv>=1.42)
pkg_check_modules(GNUTLS REQUIRED IMPORTED_TARGET gnutls>=3.7)
pkg_check_modules(CURL REQUIRED IMPORTED_TARGET libcurl>=7.88)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson>=2.13)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2>=1.43)
pkg_check_modules(PROTOBUF_C REQUIRED IMPORTED_TARGET libprotobuf-c>=1.4)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib>=1.2.11)
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat>=2.2.10)

goblin_room(proto base)
include(${CMAKE_CURRENT_LIST_DIR}/protobuf.cmake)
goblin_room(client base goblin_rpc PkgConfig::NGHTTP2 PkgConfig::GNUTLS Threads::Threads)

include(${CMAKE_CURRENT_LIST_DIR}/llhttp.cmake)
goblin_room(server goblin_proto goblin_backup PkgConfig::UV goblin_llhttp
    PkgConfig::GNUTLS PkgConfig::CURL goblin_rpc PkgConfig::NGHTTP2 PkgConfig::ZLIB
    PkgConfig::EXPAT PkgConfig::GOBLIN_URING)
include(${CMAKE_CURRENT_LIST_DIR}/optional.cmake)
goblin_embed(server ${PROJECT_SOURCE_DIR}/src/server/http/admin/status.html gb_http_page)

# The guards in src/cluster are written for this one version; older ones lose acknowledged writes.
pkg_check_modules(RAFT QUIET IMPORTED_TARGET raft=0.22.1)
if(RAFT_FOUND)
    set(raft PkgConfig::RAFT)
    if(GOBLIN_STATIC_RAFT)
        find_library(GOBLIN_RAFT_ARCHIVE libraft.a HINTS ${RAFT_LIBRARY_DIRS} REQUIRED)
        set(raft ${GOBLIN_RAFT_ARCHIVE})
    endif()
    goblin_room(cluster goblin_server ${raft})
    target_include_directories(goblin_cluster SYSTEM PUBLIC ${RAFT_INCLUDE_DIRS})
    target_compile_definitions(goblin_cluster PUBLIC GOBLIN_CLUSTER)
elseif(GOBLIN_STATIC_RAFT)
    message(FATAL_ERROR "GOBLIN_STATIC_RAFT needs libraft 0.22.1, which was not found")
else()
    message(STATUS "libraft 0.22.1 was not found: building without cluster support")
endif()

goblin_program(goblin src/cli/goblin.c goblin_server goblin_client PkgConfig::JANSSON
    $<TARGET_NAME_IF_EXISTS:goblin_cluster>)
# A request calls many small functions in different files of the server. Inlining them at link time
# saves about 5% of a short request's CPU time. Each test program would have to repeat that link.
if(NOT GOBLIN_TESTS AND NOT DEFINED CMAKE_INTERPROCEDURAL_OPTIMIZATION)
    include(CheckIPOSupported)
    check_ipo_supported(RESULT has_ipo)
    set_target_properties(goblin_server goblin PROPERTIES INTERPROCEDURAL_OPTIMIZATION ${has_ipo})
endif()
goblin_program(goblin-bench bench/main.c goblin_backup goblin_client goblin_proto PkgConfig::JANSSON
    PkgConfig::GNUTLS ${CMAKE_DL_LIBS} m)
target_include_directories(goblin_bench PUBLIC ${PROJECT_SOURCE_DIR})
goblin_protos(goblin_bench ${PROJECT_SOURCE_DIR}/bench/cluster/etcd.proto)

goblin_shared_library(libgoblin_client goblin-client $<TARGET_OBJECTS:goblin_client>)
target_link_libraries(libgoblin_client PRIVATE goblin_rpc goblin_base PkgConfig::NGHTTP2
    PkgConfig::GNUTLS Threads::Threads)
add_library(goblin::client ALIAS libgoblin_client)
