# What is installed. Only the systemd units record the prefix; the rest of the tree can be moved.
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

# Installs cmake/<name>.pc.in. The file finds the prefix from its own place, unless the directories
# were given as absolute paths.
function(goblin_install_pc name)
    set(prefix ${CMAKE_INSTALL_PREFIX})
    if(NOT IS_ABSOLUTE ${CMAKE_INSTALL_LIBDIR})
        file(RELATIVE_PATH up /prefix/${CMAKE_INSTALL_LIBDIR}/pkgconfig /prefix)
        string(REGEX REPLACE "/$" "" prefix "\${pcfiledir}/${up}")
    endif()
    set(libdir "\${prefix}")
    set(includedir "\${prefix}")
    cmake_path(APPEND libdir ${CMAKE_INSTALL_LIBDIR})
    cmake_path(APPEND includedir ${CMAKE_INSTALL_INCLUDEDIR})
    list(TRANSFORM dependency_dirs PREPEND " -L" OUTPUT_VARIABLE dependency_flags)
    list(JOIN dependency_flags "" dependency_flags)
    configure_file(${PROJECT_SOURCE_DIR}/cmake/${name}.pc.in ${name}.pc @ONLY)
    install(FILES ${PROJECT_BINARY_DIR}/${name}.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
endfunction()

# Installs a library as the imported target goblin::<name>.
function(goblin_install_library target name)
    set_target_properties(${target} PROPERTIES EXPORT_NAME ${name})
    install(TARGETS ${target} EXPORT goblin INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
endfunction()

# Installs a systemd unit, then fills in the program's path, which `cmake --install --prefix` may change.
function(goblin_install_unit name destination)
    install(FILES packaging/systemd/${name} DESTINATION ${destination})
    install(CODE "set(bindir [[${CMAKE_INSTALL_BINDIR}]])
        set(unit [[${destination}/${name}]])")
    install(CODE [[
        get_filename_component(prefix "${CMAKE_INSTALL_PREFIX}/" ABSOLUTE)
        cmake_path(ABSOLUTE_PATH bindir BASE_DIRECTORY "${prefix}")
        cmake_path(ABSOLUTE_PATH unit BASE_DIRECTORY "${prefix}")
        file(READ "$ENV{DESTDIR}${unit}" text)
        string(REPLACE "%BINDIR%" "${bindir}" text "${text}")
        file(WRITE "$ENV{DESTDIR}${unit}" "${text}")]])
endfunction()

goblin_install_library(libgoblin_shared goblin)
goblin_install_library(libgoblin_static static)
goblin_install_library(libgoblin_xxhash xxhash_fallback)
goblin_install_pc(goblin)
install(DIRECTORY include/goblin DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} FILES_MATCHING PATTERN "*.h")
install(FILES LICENSE DESTINATION ${CMAKE_INSTALL_DOCDIR})

# The exported targets depend on no other package, so their file is the whole configuration. It is
# not named goblin-config.cmake: that file would include goblin-config-version.cmake as one of its own.
set(package_dir ${CMAKE_INSTALL_LIBDIR}/cmake/goblin)
install(EXPORT goblin NAMESPACE goblin:: FILE goblinConfig.cmake DESTINATION ${package_dir})
write_basic_package_version_file(goblinConfigVersion.cmake COMPATIBILITY AnyNewerVersion)
install(FILES ${PROJECT_BINARY_DIR}/goblinConfigVersion.cmake DESTINATION ${package_dir})

if(NOT GOBLIN_PROGRAMS)
    return()
endif()

# The client's header is outside include/goblin, which is libgoblin's alone.
goblin_install_library(libgoblin_client client)
goblin_install_pc(goblin-client)
install(FILES include/goblin-client.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})

install(TARGETS goblin goblin-bench)
file(GLOB pages CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/docs/man/*.[1-8])
foreach(page ${pages})
    string(REGEX MATCH ".$" section ${page})
    install(FILES ${page} DESTINATION ${CMAKE_INSTALL_MANDIR}/man${section})
endforeach()
install(DIRECTORY completions/bash/ DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)

set(data_dir ${CMAKE_INSTALL_DATADIR}/goblin)
goblin_install_unit(goblin.service lib/systemd/system)
install(FILES packaging/systemd/goblin-user.service DESTINATION lib/systemd/system)
goblin_install_unit(goblin-node.service ${data_dir})
install(FILES packaging/serve.ini packaging/node.ini DESTINATION ${data_dir})
install(DIRECTORY packaging/monitoring DESTINATION ${data_dir})
install(FILES src/rpc/goblin_kv.proto src/rpc/goblin_admin.proto src/rpc/goblin_coordination.proto
    DESTINATION ${data_dir}/proto)
