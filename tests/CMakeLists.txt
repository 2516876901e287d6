# Every test_*.c below tests/unit/<module> and tests/integration is one cmocka program and one
# test; every tests/fuzz/fuzz_*.c replays its corpus; every test_*.py below tests/e2e, and every *.sh
# below tests/e2e, tests/checks and tests/fault, is a test. Labels:
#   unit, integration, fuzz, crash, e2e, checks, fault   the kind of test
#   quick, full   the tier: quick (`make test`) unless tiers.txt says otherwise
#   threads       has threads or concurrent in its name, or that mark in tiers.txt;
#                 the thread sanitizer runs it again
#   seeded        reads GOBLIN_SEED; `make soak` runs it with a fresh one
#   tests/...     the path of its source, for scripts/sanitize
# Each test has a target of its name, which builds what it needs. The targets `quick` and
# `threaded` do that for the tests with those labels, and `nothing` lets scripts/build only configure.
pkg_check_modules(CMOCKA REQUIRED IMPORTED_TARGET cmocka)
add_custom_target(threaded)
add_custom_target(quick)
add_custom_target(nothing)
get_property(products DIRECTORY ${CMAKE_SOURCE_DIR} PROPERTY BUILDSYSTEM_TARGETS)
add_dependencies(quick ${products})

set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS tiers.txt)
file(STRINGS tiers.txt tier_lines REGEX "^[^#]")
foreach(line ${tier_lines})
    if(NOT line MATCHES "^(alone|full|long|manual|no-emulator|no-sanitizer|threads) +([^ ]+) +[^ ]")
        message(FATAL_ERROR "tiers.txt: expected a mark, a name and a reason: ${line}")
    endif()
    list(APPEND listed_${CMAKE_MATCH_1} ${CMAKE_MATCH_2})
endforeach()

# Sets `result` to whether tiers.txt lists the test under `mark`.
function(goblin_listed result mark test)
    set(${result} FALSE PARENT_SCOPE)
    foreach(name ${listed_${mark}}) # one at a time: CMake allows few groups in an expression
        if(test MATCHES "^(${name})$")
            set(${result} TRUE PARENT_SCOPE)
        endif()
    endforeach()
endfunction()

# The longer a test may take, the earlier it begins, so that no core waits for the other at the end.
set(unit_timeout_s 900)
set(e2e_timeout_s 600)

file(GLOB_RECURSE support CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/lib/*.c
    ${CMAKE_CURRENT_SOURCE_DIR}/sim/*.c ${CMAKE_CURRENT_SOURCE_DIR}/crash/*.c)
list(FILTER support EXCLUDE REGEX "_main\\.c$|/test_[^/]*$|/sim/redis/")
add_library(goblin_testlib STATIC ${support})
target_include_directories(goblin_testlib PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(goblin_testlib PUBLIC goblin_server goblin_client goblin_proto goblin_engine
    PkgConfig::CMOCKA)

# Simulated lives of a store, one per seed: make sim, make soak.
add_executable(goblin-sim sim/store/sim_main.c)
target_link_libraries(goblin-sim PRIVATE goblin_testlib)

# Real lives of a store and their ends: make crash, make restarts.
add_executable(goblin-crash crash/crash_main.c)
target_link_libraries(goblin-crash PRIVATE goblin_testlib)

# Registers a test, unless tiers.txt excludes it from this build. The command follows.
function(goblin_add_test test label timeout_s source)
    goblin_listed(manual manual ${test})
    goblin_listed(unsanitized no-sanitizer ${test})
    if(manual OR (unsanitized AND (GOBLIN_SANITIZE OR GOBLIN_COVERAGE)))
        return()
    endif()
    add_test(NAME ${test} COMMAND ${ARGN})
    if(NOT TARGET ${test})
        add_custom_target(${test})
        if(TARGET ${ARGV4})
            add_dependencies(${test} ${ARGV4})
        endif()
    endif()

    get_filename_component(path ${source} ABSOLUTE)
    file(RELATIVE_PATH path ${PROJECT_SOURCE_DIR} ${path})
    set(labels ${label} ${path})
    set(groups)
    goblin_listed(full full ${test})
    if(full)
        list(APPEND labels full)
    else()
        list(APPEND labels quick)
        list(APPEND groups quick)
    endif()
    goblin_listed(threaded threads ${test})
    if(threaded OR test MATCHES "threads|concurrent")
        list(APPEND labels threads)
        list(APPEND groups threaded)
    endif()
    foreach(group ${groups})
        add_dependencies(${group} ${test})
    endforeach()
    file(STRINGS ${source} seeds REGEX "gb_seed_get|GOBLIN_SEED")
    if(seeds OR label STREQUAL "fault" OR test MATCHES "fault_loops")
        list(APPEND labels seeded)
    endif()
    set(cost ${timeout_s})
    goblin_listed(long long ${test})
    if(long)
        set(cost 1000)
    elseif(label MATCHES "unit|fuzz" AND NOT test MATCHES "simulator|model")
        set(cost 1)
    endif()
    set_tests_properties(${test} PROPERTIES TIMEOUT ${timeout_s} COST ${cost} LABELS "${labels}")
    goblin_listed(alone alone ${test})
    if(alone AND GOBLIN_SANITIZE STREQUAL "thread")
        set_tests_properties(${test} PROPERTIES RUN_SERIAL TRUE)
    endif()
endfunction()

# Redis clients on the simulated disk: make redis-sim. The program has connections of its own, so
# its files are not part of goblin_testlib.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/sim/redis/*.c)
add_executable(goblin-redis-sim ${sources})
target_link_libraries(goblin-redis-sim PRIVATE goblin_testlib)
target_link_options(goblin-redis-sim PRIVATE
    LINKER:--wrap=gb_work_submit,--wrap=sem_wait,--wrap=gb_retry_block
    LINKER:--wrap=gb_txn_trim,--wrap=gb_txn_drop_parts,--wrap=gb_txn_note_unsaved_batch)
goblin_add_test(integration_redis_simulator integration ${unit_timeout_s} sim/redis/sim_main.c
    goblin-redis-sim)

# For the fault loops: what is tested, with every call that takes memory redirected to
# lib/memfault.c.
set(faulty_symbols ${CMAKE_CURRENT_SOURCE_DIR}/lib/memfault.syms)
set(faulty_sources $<TARGET_FILE:goblin_server> $<TARGET_FILE:goblin_engine>
    $<TARGET_FILE:goblin_base>)
set(faulty_libraries ${CMAKE_CURRENT_BINARY_DIR}/libgoblin_server_faulty.a
    ${CMAKE_CURRENT_BINARY_DIR}/libgoblin_engine_faulty.a
    ${CMAKE_CURRENT_BINARY_DIR}/libgoblin_base_faulty.a)
foreach(source library IN ZIP_LISTS faulty_sources faulty_libraries)
    add_custom_command(OUTPUT ${library}
        COMMAND ${CMAKE_OBJCOPY} --redefine-syms=${faulty_symbols} ${source} ${library}
        DEPENDS goblin_server goblin_engine goblin_base ${faulty_symbols})
endforeach()
add_custom_target(goblin_faulty DEPENDS ${faulty_libraries})

function(goblin_tests pattern prefix label)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${pattern})
    foreach(source ${sources})
        get_filename_component(name ${source} NAME_WE)
        string(REGEX REPLACE "^test_" "" short ${name})
        set(target ${prefix}_${short})
        add_executable(${target} ${source})
        target_link_libraries(${target} PRIVATE goblin_testlib ${ARGN})
        if(short MATCHES "^fault_loops")
            # In front of those that goblin_testlib brings along, so that nothing of them is linked.
            target_link_libraries(${target} PRIVATE ${faulty_libraries})
            add_dependencies(${target} goblin_faulty)
            set_target_properties(${target} PROPERTIES LINK_DEPENDS "${faulty_libraries}")
        endif()
        goblin_add_test(${target} ${label} ${unit_timeout_s} ${source} ${target})
    endforeach()
endfunction()

goblin_tests(unit/base/test_*.c base unit)
goblin_tests(unit/engine/test_*.c engine unit)
target_link_options(engine_page_sizes PRIVATE
    LINKER:--wrap=sysconf,--wrap=mmap,--wrap=munmap,--wrap=madvise
    LINKER:--wrap=gb_huge_page_bytes,--wrap=gb_huge_pages_are_enabled)
goblin_tests(unit/proto/test_*.c proto unit)
goblin_tests(unit/server/test_*.c server unit)
target_link_options(server_buffer_limit PRIVATE
    LINKER:--wrap=getsockopt,--wrap=setsockopt,--wrap=ioctl,--wrap=gb_loop_arm
    LINKER:--wrap=gb_tcp_state_read)
goblin_tests(unit/client/test_*.c client unit)
goblin_tests(integration/test_*.c integration integration)
target_link_options(integration_ordered_race PRIVATE LINKER:--wrap=gb_residency_acquire)
target_link_options(integration_compaction_race PRIVATE LINKER:--wrap=gb_keymap_compact)
target_link_options(integration_outbox_threads PRIVATE
    LINKER:--wrap=gb_send_ring_run,--wrap=io_uring_submit,--wrap=goblin_list_changes
    LINKER:--wrap=gb_limits_take_fixed)
goblin_tests(fault/test_*.c fault fault)
goblin_tests(crash/test_*.c crash crash)
if(TARGET goblin_bench)
    goblin_tests(unit/bench/test_*.c bench unit goblin_bench)
endif()
if(TARGET goblin_cli)
    goblin_tests(unit/cli/test_*.c cli unit goblin_cli)
endif()

# The cluster's tests link its simulator, clustersim/*.c, which is also a program.
if(TARGET goblin_cluster)
    set(cluster_libraries goblin_cluster)
    file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/clustersim/*.c)
    set(main ${CMAKE_CURRENT_SOURCE_DIR}/clustersim/sim_main.c)
    list(REMOVE_ITEM sources ${main})
    if(sources)
        add_library(goblin_clustersim STATIC ${sources})
        target_link_libraries(goblin_clustersim PUBLIC goblin_cluster goblin_testlib)
        list(PREPEND cluster_libraries goblin_clustersim)
    endif()
    if(EXISTS ${main})
        add_executable(goblin-cluster-sim ${main})
        target_link_libraries(goblin-cluster-sim PRIVATE ${cluster_libraries} goblin_testlib)
    endif()
    goblin_tests(unit/cluster/test_*.c cluster unit ${cluster_libraries})
endif()

# perf/<name>.c is a program that measures, not a test; so are the scripts there.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/perf/*.c)
foreach(source ${sources})
    get_filename_component(target ${source} NAME_WE)
    add_executable(${target} EXCLUDE_FROM_ALL ${source})
    target_link_libraries(${target} PRIVATE goblin_engine)
endforeach()

# fuzz_<name>.c defines LLVMFuzzerTestOneInput. With GOBLIN_FUZZ it becomes a fuzzer; otherwise a
# program that feeds it every file of fuzz/corpus/<name>, of which there must be one. Those of
# fuzz_bench_*.c read what the bench reads.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/fuzz_*.c)
foreach(source ${sources})
    get_filename_component(target ${source} NAME_WE)
    string(REGEX REPLACE "^fuzz_" "" short ${target})
    if(target MATCHES "^fuzz_bench_" AND NOT TARGET goblin_bench)
        continue()
    endif()
    if(target MATCHES "^fuzz_cluster_" AND NOT TARGET goblin_cluster)
        continue()
    endif()
    add_executable(${target} ${source})
    target_link_libraries(${target} PRIVATE goblin_testlib)
    if(target MATCHES "^fuzz_bench_")
        target_link_libraries(${target} PRIVATE goblin_bench)
    elseif(target MATCHES "^fuzz_cli_")
        target_link_libraries(${target} PRIVATE goblin_cli)
    elseif(target MATCHES "^fuzz_cluster_")
        target_link_libraries(${target} PRIVATE ${cluster_libraries})
    endif()
    if(GOBLIN_FUZZ)
        target_link_options(${target} PRIVATE -fsanitize=fuzzer)
    else()
        target_sources(${target} PRIVATE fuzz/replay.c)
        goblin_add_test(${target} fuzz ${unit_timeout_s} ${source}
            ${target} ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/corpus/${short})
    endif()
endforeach()

# Writes the corpora that begin small: goblin_fuzz_seeds tests/fuzz/corpus.
add_executable(goblin_fuzz_seeds ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/seeds.c)
target_link_libraries(goblin_fuzz_seeds PRIVATE goblin_testlib)

# A few real kills; and that a log which says more than was promised is found out:
# it ends there, after two kills as a rule, but a kill may come before anything was lost.
goblin_add_test(crash_kills crash ${unit_timeout_s} crash/crash_main.c goblin-crash --kills 15)
goblin_add_test(crash_lies crash ${unit_timeout_s} crash/crash_main.c
    goblin-crash --kills 100 --lie)
set_tests_properties(crash_lies PROPERTIES PASS_REGULAR_EXPRESSION "violation .* the log has:")

# Real faults and hostile surroundings: fault/test_*.c are cmocka programs, fault/*.sh scripts that
# tell faultload what to do, under what confine takes away.
add_executable(faultload fault/faultload.c fault/faultmodel.c fault/ringless.c)
target_link_libraries(faultload PRIVATE goblin_testlib ${CMAKE_DL_LIBS})
add_executable(confine fault/confine.c)
add_executable(faultdamage fault/faultdamage.c)
target_link_libraries(faultdamage PRIVATE goblin_testlib)

# For e2e/cluster/clients/test_cluster_client.py. They use the shared library, as an application does.
add_executable(cluster_client_test e2e/cluster/clients/client_test.c)
add_executable(cluster_client_example ${CMAKE_SOURCE_DIR}/examples/cluster_client.c)
add_executable(cluster_ranges_test e2e/cluster/clients/client_ranges_test.c)
foreach(target cluster_ranges_test cluster_client_test cluster_client_example)
    target_include_directories(${target} PRIVATE ${CMAKE_SOURCE_DIR}/include)
    target_link_libraries(${target} PRIVATE libgoblin_client PkgConfig::CMOCKA Threads::Threads)
endforeach()

# Preloaded by e2e/cluster/data/test_cluster_promises.py, ahead of any sanitizer's library.
add_library(wrong_clock MODULE e2e/cluster/rig/wrong_clock.c)
set_target_properties(wrong_clock PROPERTIES COMPILE_OPTIONS -fno-sanitize=all LINK_OPTIONS -fno-sanitize=all)

# The same for e2e/cluster/faults/test_cluster_outages.py.
add_library(failing_reads MODULE e2e/cluster/rig/failing_reads.c)
set_target_properties(failing_reads PROPERTIES COMPILE_OPTIONS -fno-sanitize=all LINK_OPTIONS -fno-sanitize=all)
add_library(failing_writes MODULE e2e/redis/failing_writes.c)
set_target_properties(failing_writes PROPERTIES COMPILE_OPTIONS -fno-sanitize=all LINK_OPTIONS -fno-sanitize=all)

# The same for e2e/http/proxy/test_http_runs.py.
add_library(slow_close MODULE e2e/http/proxy/slow_close.c)
set_target_properties(slow_close PROPERTIES COMPILE_OPTIONS -fno-sanitize=all LINK_OPTIONS -fno-sanitize=all)

# The same for e2e/cli/test_read_failures.py.
add_library(failing_io MODULE e2e/cli/failing_io.c)
set_target_properties(failing_io PROPERTIES COMPILE_OPTIONS -fno-sanitize=all LINK_OPTIONS -fno-sanitize=all)

# For e2e/packaging/test_features.py: goblin with some files compiled again, without the definitions of
# cmake/optional.cmake. The linker then takes nothing from their other copies.
function(goblin_without name)
    list(TRANSFORM ARGN PREPEND ${PROJECT_SOURCE_DIR}/src/)
    add_executable(goblin-without-${name} ${PROJECT_SOURCE_DIR}/src/cli/goblin.c ${ARGN})
    target_link_libraries(goblin-without-${name} PRIVATE goblin_cli)
    set_target_properties(goblin-without-${name} PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
endfunction()
if(LUA_FOUND)
    goblin_without(libraries server/redis/script/script_support.c server/util/supervisor.c)
    goblin_without(modules server/redis/script/script_guards.c)
endif()

# Preloaded by make jitter.
add_library(jitter MODULE fault/jitter.c)
target_link_libraries(jitter PRIVATE ${CMAKE_DL_LIBS})

# Scripts see the built programs as GOBLIN and GOBLIN_BENCH, the build and the sources as
# GOBLIN_BUILD and GOBLIN_SOURCE.
set(script_environment GOBLIN_BUILD=${CMAKE_BINARY_DIR} GOBLIN_SOURCE=${CMAKE_SOURCE_DIR}
    FAULTLOAD=$<TARGET_FILE:faultload> CONFINE=$<TARGET_FILE:confine>
    FAULTDAMAGE=$<TARGET_FILE:faultdamage> GOBLIN_WRONG_CLOCK=$<TARGET_FILE:wrong_clock>
    GOBLIN_FAILING_WRITES=$<TARGET_FILE:failing_writes>
    GOBLIN_FAILING_READS=$<TARGET_FILE:failing_reads> GOBLIN_SLOW_CLOSE=$<TARGET_FILE:slow_close>
    GOBLIN_FAILING_IO=$<TARGET_FILE:failing_io>)
if(TARGET goblin)
    list(APPEND script_environment GOBLIN=$<TARGET_FILE:goblin>)
endif()
if(TARGET goblin-bench)
    list(APPEND script_environment GOBLIN_BENCH=$<TARGET_FILE:goblin-bench>)
endif()

# A script also fails on output that its exit status would hide: `fail` called in a subshell, a
# misspelt helper, a comparison with something that is not a number.
set(script_failures "(^|\n)FAILED: " "line [0-9]+: [^\n]*: command not found"
    "line [0-9]+: [^\n]*(integer expression|operator|operand) expected")

# A script needs each of these programs and libraries that its text names, as GOBLIN_SLOW_CLOSE does
# slow_close. One that names GOBLIN_BUILD needs all products.
set(script_helpers goblin-bench faultdamage confine wrong_clock failing_reads failing_writes
    failing_io slow_close cluster_client_test cluster_client_example cluster_ranges_test
    goblin-without-libraries goblin-without-modules)

function(goblin_script_needs test label script)
    file(READ ${script} text)
    set(needs)
    if(text MATCHES "GOBLIN_BUILD")
        list(APPEND needs ${products})
    endif()
    if(NOT label STREQUAL "checks")
        list(APPEND needs goblin)
    endif()
    if(label STREQUAL "fault")
        list(APPEND needs faultload)
    endif()
    foreach(helper ${script_helpers})
        string(MAKE_C_IDENTIFIER ${helper} variable)
        string(TOUPPER ${variable} variable)
        if(text MATCHES "${variable}|[/\"]${helper}['\"]")
            list(APPEND needs ${helper})
        endif()
    endforeach()
    foreach(target ${needs})
        if(TARGET ${target})
            add_dependencies(${test} ${target})
        endif()
    endforeach()
endfunction()

# More environment variables may follow.
function(goblin_script test label script)
    set(runner bash)
    if(script MATCHES "\\.py$")
        set(runner ${CMAKE_CURRENT_SOURCE_DIR}/e2e/lib/run.py)
    endif()
    goblin_add_test(${test} ${label} ${e2e_timeout_s} ${script} ${runner} ${script})
    if(TEST ${test})
        set(environment ${script_environment} ${ARGN})
        set_tests_properties(${test} PROPERTIES ENVIRONMENT "${environment}"
            SKIP_RETURN_CODE 77 FAIL_REGULAR_EXPRESSION "${script_failures}")
        goblin_script_needs(${test} ${label} ${script})
    endif()
endfunction()

# Replies leave through a ring by default (docs/adr/0068). The wire tests run again without one.
set(wire_tests e2e_http e2e_http_wire e2e_memcache e2e_memcache_sessions e2e_redis_differences
    e2e_redis_store)

function(goblin_scripts pattern label)
    file(GLOB_RECURSE scripts CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${pattern})
    foreach(script ${scripts})
        get_filename_component(name ${script} NAME_WE)
        string(REGEX REPLACE "^test_" "" name ${name})
        if(name MATCHES "^lib")
            continue() # what the others source
        endif()
        if(name MATCHES "^(cluster|grpc)" AND NOT TARGET goblin_cluster)
            continue()
        endif()
        goblin_script(${label}_${name} ${label} ${script})
        if(${label}_${name} IN_LIST wire_tests)
            goblin_script(${label}_${name}_sync ${label} ${script} GOBLIN_IO=sync)
        endif()
    endforeach()
endfunction()

goblin_scripts(e2e/test_*.py e2e)
goblin_scripts(e2e/*.sh e2e)
goblin_scripts(checks/*.sh checks)
goblin_scripts(fault/*.sh fault)
