/*
 * Converts user metadata to and from protobuf. Results are allocated in the arena and point into
 * the input.
 */
#ifndef GB_CLIENT_META_H
#define GB_CLIENT_META_H

#include <goblin-client.h>

#include "rpc/message.h"

struct Goblin__Proto__UserDefinedMeta;

/* Converts `meta` to a message. *out is NULL for empty metadata. Errors: -EINVAL, -ENOMEM. */
int gb_meta_encode(struct Goblin__Proto__UserDefinedMeta **out,
                   const struct goblin_client_meta *meta, struct gb_rpc_arena *arena);
/* Converts a message to metadata; NULL gives empty metadata. Errors: -ENOMEM. */
int gb_meta_decode(struct goblin_client_meta *out,
                   const struct Goblin__Proto__UserDefinedMeta *message,
                   struct gb_rpc_arena *arena);

#endif
