# The target goblin_llhttp: the system's shared library, or else the C source that Debian 12 ships in
# node-llhttp. Before version 9, llhttp checks the ends of chunks only if it is built in strict mode.
pkg_check_modules(LLHTTP QUIET IMPORTED_TARGET libllhttp>=9)
if(LLHTTP_FOUND)
    add_library(goblin_llhttp INTERFACE)
    target_link_libraries(goblin_llhttp INTERFACE PkgConfig::LLHTTP)
    return()
endif()

find_path(GOBLIN_LLHTTP_SHARE llhttp/llhttp.c PATHS /usr/share /usr/local/share NO_DEFAULT_PATH
    DOC "the directory that holds llhttp/llhttp.c and include/llhttp/llhttp.h")
if(NOT GOBLIN_LLHTTP_SHARE)
    message(FATAL_ERROR "llhttp was not found: install libllhttp 9 from your distribution or from "
        "llhttp's release archive. On Debian 12, run scripts/bootstrap build")
endif()
set(llhttp ${GOBLIN_LLHTTP_SHARE}/llhttp)
add_library(goblin_llhttp STATIC ${llhttp}/api.c ${llhttp}/http.c ${llhttp}/llhttp.c)
target_include_directories(goblin_llhttp SYSTEM PUBLIC ${GOBLIN_LLHTTP_SHARE}/include/llhttp)
target_compile_definitions(goblin_llhttp PUBLIC LLHTTP_STRICT_MODE=1)
target_compile_options(goblin_llhttp PRIVATE -w)
set_target_properties(goblin_llhttp PROPERTIES POSITION_INDEPENDENT_CODE ON EXPORT_COMPILE_COMMANDS OFF)
