/*
 * Server reflection (v1 and v1alpha), with which tools such as grpcurl discover the services. Each
 * request is served from the descriptors of the .proto files, which the build embeds.
 *
 * The code relies on two properties of those files: none has extensions, and an imported file has
 * no imports of its own.
 */
#include <stdio.h>

#include "generated/reflection.pb-c.h"
#include "generated/schema.pb-c.h"
#include "server/grpc/grpc_call.h"

#define SERVICES_MAX 16u
#define FILES_MAX    8u /* descriptors in a response: a file and its imports */

#define REQUEST(kind)  GRPC__REFLECTION__V1__SERVER_REFLECTION_REQUEST__MESSAGE_REQUEST_##kind
#define RESPONSE(kind) GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__MESSAGE_RESPONSE_##kind

/* An encoded google.protobuf.FileDescriptorSet. */
extern const unsigned char gb_rpc_descriptors[];
extern const size_t gb_rpc_descriptors_len;

/* The embedded descriptors: set->files[i] is a file in encoded form, and files[i] is the same file
 * decoded. */
struct schema {
    const Schema__Set *set;
    const Schema__File **files;
};

/* Decodes the embedded descriptors into the arena. Returns false if the arena is exhausted. */
static bool load_schema(struct schema *schema, struct gb_rpc_arena *arena)
{
    schema->set = gb_rpc_decode(arena, &schema__set__descriptor,
                                (struct goblin_slice){gb_rpc_descriptors, gb_rpc_descriptors_len});
    if (schema->set == NULL) {
        return false;
    }
    schema->files = gb_rpc_alloc(arena, schema->set->n_files, sizeof(void *));
    for (size_t i = 0; i < schema->set->n_files && !arena->exhausted; i++) {
        schema->files[i] =
            gb_rpc_decode(arena, &schema__file__descriptor, gb_rpc_slice(schema->set->files[i]));
    }
    return !arena->exhausted;
}

/* Removes `scope` and a dot from the front of *name. Returns false, and changes nothing, if the
 * name does not start with them. */
static bool strip_scope(ProtobufCBinaryData *name, ProtobufCBinaryData scope)
{
    if (name->len <= scope.len || name->data[scope.len] != '.' ||
        memcmp(name->data, scope.data, scope.len) != 0) {
        return false;
    }
    *name = (ProtobufCBinaryData){name->len - scope.len - 1, name->data + scope.len + 1};
    return true;
}

/* Returns whether the dotted `name` denotes one of `symbols`, a member of one, or a type nested in
 * one at any depth. */
static bool declares(Schema__Symbol *const *symbols, size_t count, ProtobufCBinaryData name)
{
    for (size_t i = 0; i < count; i++) {
        const Schema__Symbol *symbol = symbols[i];
        if (gb_rpc_equal(symbol->name, name)) {
            return true;
        }
        if (!strip_scope(&name, symbol->name)) {
            continue;
        }
        for (size_t j = 0; j < symbol->n_members; j++) {
            if (gb_rpc_equal(symbol->members[j]->name, name)) {
                return true;
            }
        }
        return declares(symbol->messages, symbol->n_messages, name) ||
               declares(symbol->enums, symbol->n_enums, name);
    }
    return false;
}

/* Returns the encoded descriptor of the file that is named `wanted` or, with is_symbol, declares
 * that fully qualified symbol. Returns NULL if there is none. */
static ProtobufCBinaryData *find_file(const struct schema *schema, ProtobufCBinaryData wanted,
                                      bool is_symbol)
{
    for (size_t i = 0; i < schema->set->n_files; i++) {
        const Schema__File *file = schema->files[i];
        ProtobufCBinaryData name = wanted;
        bool found = !is_symbol ? gb_rpc_equal(file->name, name)
                                : strip_scope(&name, file->package) &&
                                      (declares(file->messages, file->n_messages, name) ||
                                       declares(file->enums, file->n_enums, name) ||
                                       declares(file->services, file->n_services, name));
        if (found) {
            return &schema->set->files[i];
        }
    }
    return NULL;
}

static void send_services(struct gb_grpc_call *call, const struct schema *schema,
                          Grpc__Reflection__V1__ServerReflectionResponse message)
{
    Grpc__Reflection__V1__ListServiceResponse list =
        GRPC__REFLECTION__V1__LIST_SERVICE_RESPONSE__INIT;
    Grpc__Reflection__V1__ServiceResponse services[SERVICES_MAX];
    Grpc__Reflection__V1__ServiceResponse *pointers[SERVICES_MAX];
    char names[SERVICES_MAX][64];
    for (size_t i = 0; i < schema->set->n_files; i++) {
        const Schema__File *file = schema->files[i];
        for (size_t j = 0; j < file->n_services && list.n_service < SERVICES_MAX; j++) {
            size_t at = list.n_service++;
            ProtobufCBinaryData name = file->services[j]->name;
            (void)snprintf(names[at], sizeof(names[at]), "%.*s.%.*s", (int)file->package.len,
                           (const char *)file->package.data, (int)name.len,
                           (const char *)name.data);
            grpc__reflection__v1__service_response__init(&services[at]);
            services[at].name = gb_rpc_text(names[at]);
            pointers[at] = &services[at];
        }
    }
    list.service = pointers;
    message.message_response_case = RESPONSE(LIST_SERVICES_RESPONSE);
    message.list_services_response = &list;
    gb_grpc_send(call, &message.base);
}

static void send_not_found(struct gb_grpc_call *call,
                           Grpc__Reflection__V1__ServerReflectionResponse message)
{
    Grpc__Reflection__V1__ErrorResponse error = GRPC__REFLECTION__V1__ERROR_RESPONSE__INIT;
    error.error_code = GB_RPC_NOT_FOUND;
    error.error_message = gb_rpc_text("no such file, symbol or extension");
    message.message_response_case = RESPONSE(ERROR_RESPONSE);
    message.error_response = &error;
    gb_grpc_send(call, &message.base);
}

/* Sends a descriptor that find_file returned, followed by those of its imports. Sends NOT_FOUND for
 * NULL. */
static void send_file(struct gb_grpc_call *call, const struct schema *schema,
                      const ProtobufCBinaryData *descriptor,
                      Grpc__Reflection__V1__ServerReflectionResponse message)
{
    Grpc__Reflection__V1__FileDescriptorResponse file =
        GRPC__REFLECTION__V1__FILE_DESCRIPTOR_RESPONSE__INIT;
    if (descriptor == NULL) {
        send_not_found(call, message);
        return;
    }
    const Schema__File *parsed = schema->files[descriptor - schema->set->files];
    ProtobufCBinaryData descriptors[FILES_MAX] = {*descriptor};
    file.n_file_descriptor_proto = 1;
    file.file_descriptor_proto = descriptors;
    for (size_t i = 0; i < parsed->n_imports && file.n_file_descriptor_proto < FILES_MAX; i++) {
        const ProtobufCBinaryData *imported = find_file(schema, parsed->imports[i], false);
        if (imported != NULL) {
            descriptors[file.n_file_descriptor_proto++] = *imported;
        }
    }
    message.message_response_case = RESPONSE(FILE_DESCRIPTOR_RESPONSE);
    message.file_descriptor_response = &file;
    gb_grpc_send(call, &message.base);
}

/* Sends an empty list of extensions if the requested type exists, else NOT_FOUND. */
static void send_extensions(struct gb_grpc_call *call, const struct schema *schema,
                            Grpc__Reflection__V1__ServerReflectionResponse message)
{
    Grpc__Reflection__V1__ExtensionNumberResponse none =
        GRPC__REFLECTION__V1__EXTENSION_NUMBER_RESPONSE__INIT;
    none.base_type_name = message.original_request->all_extension_numbers_of_type;
    if (find_file(schema, none.base_type_name, true) == NULL) {
        send_not_found(call, message);
        return;
    }
    message.message_response_case = RESPONSE(ALL_EXTENSION_NUMBERS_RESPONSE);
    message.all_extension_numbers_response = &none;
    gb_grpc_send(call, &message.base);
}

static void finish_call(struct gb_grpc_call *call)
{
    gb_grpc_finish(call, GB_RPC_OK, NULL);
}

/* Handles one request of the stream, with one response. The call ends when the client closes its
 * side. */
static void handle_reflection(struct gb_grpc_call *call, const void *arg,
                              struct gb_rpc_arena *arena)
{
    Grpc__Reflection__V1__ServerReflectionRequest *request = (void *)(uintptr_t)arg;
    Grpc__Reflection__V1__ServerReflectionResponse message =
        GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__INIT;
    struct schema schema;
    if (!load_schema(&schema, arena)) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    call->on_end = finish_call;
    message.valid_host = request->host;
    message.original_request = request;
    switch (request->message_request_case) {
    case REQUEST(FILE_BY_FILENAME):
        send_file(call, &schema, find_file(&schema, request->file_by_filename, false), message);
        break;
    case REQUEST(FILE_CONTAINING_SYMBOL):
        send_file(call, &schema, find_file(&schema, request->file_containing_symbol, true),
                  message);
        break;
    case REQUEST(ALL_EXTENSION_NUMBERS_OF_TYPE):
        send_extensions(call, &schema, message);
        break;
    case REQUEST(LIST_SERVICES):
        send_services(call, &schema, message);
        break;
    default:
        send_not_found(call, message);
    }
}

const struct gb_grpc_method gb_grpc_reflection_methods[] = {
    {"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", GB_ROLE_READ, GB_METRICS_OP_other,
     &grpc__reflection__v1__server_reflection_request__descriptor, handle_reflection, true},
    {"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", GB_ROLE_READ,
     GB_METRICS_OP_other, &grpc__reflection__v1__server_reflection_request__descriptor,
     handle_reflection, true},
    {},
};
