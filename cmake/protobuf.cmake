# C code from .proto files. It is generated when the build is configured, so that clang-tidy finds
# the headers before anything is built.
find_program(PROTOC protoc REQUIRED)
find_program(PROTOC_GEN_C protoc-gen-c REQUIRED)
set(proto_scratch ${PROJECT_BINARY_DIR}/protobuf/scratch)
set(proto_include ${PROJECT_BINARY_DIR}/protobuf)
file(MAKE_DIRECTORY ${proto_scratch} ${proto_include}/generated)

# Adds the code for each file to `target`; NAME.proto gives "generated/NAME.pb-c.h". Strings become
# bytes, which is the same on the wire: protobuf-c would cut a string at a zero byte.
function(goblin_protos target)
    foreach(source ${ARGN})
        get_filename_component(name ${source} NAME_WE)
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
        file(READ ${source} text)
        string(REGEX REPLACE " string ([A-Za-z_]+ =)" " bytes \\1" text "${text}")
        file(WRITE ${proto_scratch}/${name}.proto "${text}")
        execute_process(COMMAND ${PROTOC} --plugin=${PROTOC_GEN_C} --c_out=. ${name}.proto
            WORKING_DIRECTORY ${proto_scratch} COMMAND_ERROR_IS_FATAL ANY)
        foreach(made ${name}.pb-c.c ${name}.pb-c.h)
            file(COPY_FILE ${proto_scratch}/${made} ${proto_include}/generated/${made}
                ONLY_IF_DIFFERENT)
        endforeach()
        target_sources(${target} PRIVATE ${proto_include}/generated/${name}.pb-c.c)
        set_source_files_properties(${proto_include}/generated/${name}.pb-c.c
            PROPERTIES COMPILE_OPTIONS -w)
    endforeach()
    target_include_directories(${target} SYSTEM PUBLIC ${proto_include})
endfunction()

set(rpc ${PROJECT_SOURCE_DIR}/src/rpc)
goblin_room(rpc PkgConfig::PROTOBUF_C ${CMAKE_DL_LIBS})
goblin_protos(goblin_rpc ${rpc}/goblin_kv.proto ${rpc}/goblin_admin.proto ${rpc}/health.proto
    ${rpc}/goblin_coordination.proto ${rpc}/reflection.proto ${rpc}/schema.proto)

# The descriptors that server reflection hands out.
file(READ ${rpc}/reflection.proto text)
string(REPLACE "reflection.v1;" "reflection.v1alpha;" text "${text}")
file(WRITE ${proto_scratch}/reflection_v1alpha.proto "${text}")
execute_process(COMMAND ${PROTOC} -I${rpc} -I${proto_scratch}
    --descriptor_set_out=${proto_scratch}/descriptors
    goblin_kv.proto goblin_admin.proto goblin_coordination.proto health.proto reflection.proto
    reflection_v1alpha.proto
    WORKING_DIRECTORY ${rpc} COMMAND_ERROR_IS_FATAL ANY)
file(COPY_FILE ${proto_scratch}/descriptors ${proto_include}/descriptors ONLY_IF_DIFFERENT)
goblin_embed(rpc ${proto_include}/descriptors gb_rpc_descriptors)
