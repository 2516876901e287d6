/*
 * What the calls of package goblin.proto share: response headers, the route check, and the
 * translation between its messages and proto/kv.h.
 *
 * Threads: the loop's.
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

/* "ID@HOST:PORT", in `text`. */
ProtobufCBinaryData gb_grpc_member_text(char text[GB_GRPC_MEMBER_TEXT],
                                        const struct gb_kv_member *member);
/* In decimal, in `text`; empty for 0. */
ProtobufCBinaryData gb_grpc_id_text(char text[GB_GRPC_ID_TEXT], uint64_t id);

/* Answers BAD_REQUEST, with no more than a header. */
void gb_grpc_refuse(struct gb_grpc_call *call, const char *why);

/* Checks the token's role and the route, completes call->transaction from the headers, and submits
 * it. True: the call is held until `done` releases it. False: the call has been answered. */
bool gb_grpc_submit(struct gb_grpc_call *call, const struct Goblin__Proto__RequestHeader *header);

/* True: the answer is a success, and `header` is filled in for it; it points into `leader`.
 * False: the call has been answered with the error, or is over already. */
bool gb_grpc_accept_answer(struct gb_grpc_call *call, const struct gb_kv_response *answer,
                           struct Goblin__Proto__ResponseHeader *header,
                           char leader[GB_GRPC_ID_TEXT]);

/* ---- grpc_translate.c ---------------------------------------------------------------------- */

/* These return NULL, or what is wrong with the message. The output borrows from it and the arena.
 * `read_options` and `delete_options` are GB_KV_WANT_ flags. */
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

/* The output borrows from the result and the arena. If the arena is exhausted it is incomplete. */
void gb_grpc_from_put(struct Goblin__Proto__Write__Result *out, const struct gb_kv_result *result);
void gb_grpc_from_delete(struct Goblin__Proto__Remove__Result *out,
                         const struct gb_kv_result *result);
void gb_grpc_from_get(struct Goblin__Proto__Read__Result *out, const struct gb_kv_result *result,
                      struct gb_rpc_arena *arena);

/* ---- grpc_range.c, grpc_watch.c ------------------------------------------------------------ */

#define GB_GRPC_HEARTBEAT_MS 30000 /* of a silent watch */

/* The output borrows from the result. */
void gb_grpc_from_range(struct Goblin__V1__Entry *out, const struct gb_kv_result *result);

/* Sets call->state to a buffer from the watches' share of the budget, or finishes the call. */
bool gb_grpc_watch_take_room(struct gb_grpc_call *call, size_t size);
void gb_grpc_watch_give_room(struct gb_grpc_call *call);

#endif
