/*
 * Functions that the key-value and coordination services share: submitting a transaction, the route
 * check, response headers, and the translation between protobuf messages and the structs of
 * proto/kv/kv.h.
 *
 * Threads: the thread of the call's loop.
 */
#ifndef GB_SERVER_GRPC_KV_H
#define GB_SERVER_GRPC_KV_H

#include "server/grpc/grpc_call.h"

/* Generated from rpc/goblin_kv.proto. */
struct Goblin__Proto__Precondition;
struct Goblin__Proto__Read__Result;
struct Goblin__Proto__ReadWrite__Entry;
struct Goblin__Proto__Remove__Entry;
struct Goblin__Proto__Remove__Result;
struct Goblin__Proto__RequestHeader;
struct Goblin__Proto__ResponseHeader;
struct Goblin__Proto__Write__Entry;
struct Goblin__Proto__Write__Result;
struct Goblin__V1__Entry; /* from rpc/goblin_coordination.proto */

/* ---- grpc_route.c -------------------------------------------------------------------------- */

#define GB_GRPC_ID_TEXT     24u
#define GB_GRPC_MEMBER_TEXT (GB_GRPC_ID_TEXT + GB_KV_ADDRESS_MAX)

/* Formats a member as "ID@HOST:PORT". The result points into `text`. */
ProtobufCBinaryData gb_grpc_member_text(char text[GB_GRPC_MEMBER_TEXT],
                                        const struct gb_kv_member *member);
/* Formats a node id in decimal, or as an empty string for 0. The result points into `text`. */
ProtobufCBinaryData gb_grpc_id_text(char text[GB_GRPC_ID_TEXT], uint64_t id);

/* Finishes the call with a response that has only a header, with the code BAD_REQUEST and the
 * message `why`. */
void gb_grpc_refuse(struct gb_grpc_call *call, const char *why);

/*
 * Submits call->transaction to the backend. First checks that the token allows the request and that
 * the route version in `header` (which may be NULL) is current, and adds the deadline and the retry
 * identity from the HTTP/2 headers.
 *
 * Returns true if the transaction is pending; the call is then held, and `done` must release it.
 * Returns false if it has finished the call with an error.
 */
bool gb_grpc_submit(struct gb_grpc_call *call, const struct Goblin__Proto__RequestHeader *header);
/* Like gb_grpc_submit, but leaves a call unfinished that the backend refuses as overloaded. */
bool gb_grpc_try_submit(struct gb_grpc_call *call,
                        const struct Goblin__Proto__RequestHeader *header);
/* Finishes the call as if the backend had responded with this error. */
void gb_grpc_fail(struct gb_grpc_call *call, int status);

/* Checks the status of the backend's response. On success, fills in `header`, which points into
 * `leader`, and returns true; the caller then sends the results. Otherwise sends the error to the
 * client and returns false. Also returns false if the call is already finished. */
bool gb_grpc_accept_response(struct gb_grpc_call *call, const struct gb_kv_response *kv_response,
                             struct Goblin__Proto__ResponseHeader *header,
                             char leader[GB_GRPC_ID_TEXT]);

/* ---- grpc_translate.c ---------------------------------------------------------------------- */

/* These translate a message into an operation or a condition, which points into the message and the
 * arena. They return NULL, or an error text if the message is invalid. `read_options` and
 * `delete_options` are GB_KV_WANT_ flags. */
const char *gb_grpc_to_put(struct gb_kv_op *op, const struct Goblin__Proto__Write__Entry *entry,
                           struct gb_rpc_arena *arena);
const char *gb_grpc_to_delete(struct gb_kv_op *op, const struct Goblin__Proto__Remove__Entry *entry,
                              unsigned delete_options);
const char *gb_grpc_to_op(struct gb_kv_op *op, const struct Goblin__Proto__ReadWrite__Entry *entry,
                          unsigned read_options, unsigned delete_options,
                          struct gb_rpc_arena *arena);
const char *gb_grpc_to_condition(struct gb_kv_condition *condition,
                                 const struct Goblin__Proto__Precondition *message,
                                 struct gb_rpc_arena *arena);

/* These translate a result into a message, which points into the result and the arena. The message
 * is incomplete if the arena is exhausted. */
void gb_grpc_from_put(struct Goblin__Proto__Write__Result *out, const struct gb_kv_result *result);
void gb_grpc_from_delete(struct Goblin__Proto__Remove__Result *out,
                         const struct gb_kv_result *result);
void gb_grpc_from_get(struct Goblin__Proto__Read__Result *out, const struct gb_kv_result *result,
                      struct gb_rpc_arena *arena);

/* ---- grpc_range.c, grpc_watch.c ------------------------------------------------------------ */

#define GB_GRPC_HEARTBEAT_MS 30000 /* a watch sends a heartbeat after this much silence */

/* Translates one result of a range into an entry, which points into the result. */
void gb_grpc_from_range(struct Goblin__V1__Entry *out, const struct gb_kv_result *result);

/* Sets call->state to a buffer of `size` bytes from the share of the network budget that watches
 * may use. Returns false if it has finished the call for lack of memory. The second function frees
 * the buffer. */
bool gb_grpc_watch_alloc_state(struct gb_grpc_call *call, size_t size, size_t key_count);
void gb_grpc_watch_free_state(struct gb_grpc_call *call);

#endif
