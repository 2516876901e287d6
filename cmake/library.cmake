# libgoblin, shared and static, made of the same objects that the programs and tests link.
# The results of pkg_check_modules are cache variables, which an enclosing project shares.
pkg_check_modules(GOBLIN_URING REQUIRED IMPORTED_TARGET liburing>=2.3)
pkg_check_modules(GOBLIN_URCU REQUIRED IMPORTED_TARGET liburcu-bp>=0.11)
pkg_check_modules(GOBLIN_XXHASH REQUIRED IMPORTED_TARGET libxxhash>=0.8)
set(dependencies PkgConfig::GOBLIN_URING PkgConfig::GOBLIN_URCU PkgConfig::GOBLIN_XXHASH
    Threads::Threads)

if(CMAKE_SYSTEM_PROCESSOR MATCHES "^(x86_64|amd64|AMD64)$")
    set_source_files_properties(${PROJECT_SOURCE_DIR}/src/engine/format/xxh3.c
        PROPERTIES COMPILE_OPTIONS "-mavx2;-mno-avx512f")
endif()

goblin_room(base)
goblin_room(engine base ${dependencies})
goblin_room(backup goblin_engine)
# engine/abi forwards to backup. GNU ld, unlike lld, resolves such a cycle only if it is declared.
target_link_libraries(goblin_engine INTERFACE goblin_backup)
set(objects $<TARGET_OBJECTS:goblin_engine> $<TARGET_OBJECTS:goblin_base>
    $<TARGET_OBJECTS:goblin_backup>)

goblin_shared_library(libgoblin_shared goblin ${objects})
target_link_libraries(libgoblin_shared PRIVATE ${dependencies})
# nodelete: liburcu runs a destructor when a thread that used a store ends, even after dlclose.
target_link_options(libgoblin_shared PRIVATE LINKER:-Bsymbolic-functions LINKER:-z,nodelete)

add_library(libgoblin_xxhash STATIC cmake/xxhash_fallback.c)
target_include_directories(libgoblin_xxhash PRIVATE ${GOBLIN_XXHASH_INCLUDE_DIRS})
set_target_properties(libgoblin_xxhash PROPERTIES OUTPUT_NAME xxhash-goblin
    POSITION_INDEPENDENT_CODE ON)

# The dependencies go by name, so that the linker takes their archives under -static and their shared
# libraries otherwise. liburcu-bp.pc lists its two libraries in an order that fails with archives.
add_library(libgoblin_static STATIC ${objects})
set_target_properties(libgoblin_static PROPERTIES OUTPUT_NAME goblin LINKER_LANGUAGE C)
target_include_directories(libgoblin_static INTERFACE
    $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>)
set(dependency_dirs ${GOBLIN_URING_LIBRARY_DIRS} ${GOBLIN_URCU_LIBRARY_DIRS}
    ${GOBLIN_XXHASH_LIBRARY_DIRS})
list(REMOVE_ITEM dependency_dirs ${CMAKE_C_IMPLICIT_LINK_DIRECTORIES})
target_link_directories(libgoblin_static INTERFACE ${dependency_dirs})
target_link_libraries(libgoblin_static INTERFACE -luring -lurcu-bp -lurcu-common -lxxhash
    libgoblin_xxhash -pthread)
target_link_options(libgoblin_static INTERFACE LINKER:-z,nodelete)

# The names that find_package(goblin) gives, for add_subdirectory and FetchContent.
add_library(goblin::static ALIAS libgoblin_static)
if(BUILD_SHARED_LIBS)
    add_library(goblin::goblin ALIAS libgoblin_shared)
else()
    add_library(goblin::goblin ALIAS libgoblin_static)
endif()
