# The parts of goblin_server that a build can leave out: Lua, its two modules, and libsystemd. Each
# definition goes only to the file that reads it.
set(script_dir ${PROJECT_SOURCE_DIR}/src/server/redis/script)

function(goblin_leave_out library feature)
    if(GOBLIN_REQUIRE_FEATURES)
        message(FATAL_ERROR "${library} was not found, and GOBLIN_REQUIRE_FEATURES requires it")
    endif()
    message(WARNING "${library} was not found: building without ${feature}")
endfunction()

# Links the file that Lua's `require` would load. Only Debian has headers and pkg-config files for it.
function(goblin_lua_module name)
    string(TOUPPER GOBLIN_LUA_${name} variable)
    find_library(${variable} ${name}.so HINTS ${LUA_LIBDIR} PATH_SUFFIXES lua/5.1
        DOC "the module ${name} for Lua 5.1")
    if(${variable})
        # As a plain path, a file without a soname would become -l<name>.
        add_library(goblin_lua_${name} UNKNOWN IMPORTED)
        set_target_properties(goblin_lua_${name} PROPERTIES IMPORTED_LOCATION ${${variable}})
        target_link_libraries(goblin_server PUBLIC goblin_lua_${name})
        set_property(SOURCE ${script_dir}/script_guards.c APPEND PROPERTY COMPILE_DEFINITIONS ${variable})
    else()
        goblin_leave_out("${name}.so for Lua 5.1" "the module ${name} in Redis scripts")
    endif()
endfunction()

pkg_search_module(LUA QUIET IMPORTED_TARGET lua5.1 lua-5.1 lua51)
if(LUA_FOUND)
    goblin_lua_module(cjson)
    goblin_lua_module(bit)
    target_link_libraries(goblin_server PUBLIC PkgConfig::LUA)
    set_property(SOURCE ${script_dir}/script_support.c PROPERTY COMPILE_DEFINITIONS GOBLIN_LUA)
else()
    goblin_leave_out("Lua 5.1" "Redis scripts")
    get_target_property(sources goblin_server SOURCES)
    list(FILTER sources EXCLUDE REGEX "/script_(api|guards|run|state|values)\\.c$")
    set_property(TARGET goblin_server PROPERTY SOURCES ${sources})
endif()

pkg_check_modules(SYSTEMD QUIET IMPORTED_TARGET libsystemd)
if(SYSTEMD_FOUND)
    target_link_libraries(goblin_server PUBLIC PkgConfig::SYSTEMD)
    set_property(SOURCE ${PROJECT_SOURCE_DIR}/src/server/util/supervisor.c
        PROPERTY COMPILE_DEFINITIONS GOBLIN_SYSTEMD)
else()
    goblin_leave_out(libsystemd "notifications to systemd, which the units need")
endif()
