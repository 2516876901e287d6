/* Converts user metadata to and from protobuf: see meta.h. */
#include "client/meta.h"

#include <errno.h>

#include "generated/goblin_kv.pb-c.h"

/* Returns whether the counts and lengths are small enough that encoding cannot overflow. The server
 * checks the exact size. */
static bool is_bounded(const struct goblin_client_meta *meta)
{
    bool bounded = meta->number_count <= GOBLIN_META_MAX && meta->text_count <= GOBLIN_META_MAX;
    for (size_t i = 0; bounded && i < meta->text_count; i++) {
        bounded = meta->texts[i].len <= GOBLIN_META_MAX;
    }
    return bounded;
}

int gb_meta_encode(Goblin__Proto__UserDefinedMeta **out, const struct goblin_client_meta *meta,
                   struct gb_rpc_arena *arena)
{
    *out = NULL;
    if (meta->number_count == 0 && meta->text_count == 0) {
        return GOBLIN_OK;
    }
    if (!is_bounded(meta)) {
        return -EINVAL;
    }
    Goblin__Proto__UserDefinedMeta *message = gb_rpc_alloc(arena, 1, sizeof(*message));
    ProtobufCBinaryData *texts = gb_rpc_alloc(arena, meta->text_count, sizeof(*texts));
    if (arena->exhausted) {
        return -ENOMEM;
    }
    goblin__proto__user_defined_meta__init(message);
    message->n_uintfield = meta->number_count;
    message->uintfield = (uint64_t *)meta->numbers; /* encoding only reads them */
    message->n_strfield = meta->text_count;
    message->strfield = texts;
    for (size_t i = 0; i < meta->text_count; i++) {
        texts[i] = gb_rpc_bytes(meta->texts[i]);
    }
    *out = message;
    return GOBLIN_OK;
}

int gb_meta_decode(struct goblin_client_meta *out, const Goblin__Proto__UserDefinedMeta *message,
                   struct gb_rpc_arena *arena)
{
    *out = (struct goblin_client_meta){};
    if (message == NULL) {
        return GOBLIN_OK;
    }
    struct goblin_slice *texts = gb_rpc_alloc(arena, message->n_strfield, sizeof(*texts));
    if (arena->exhausted) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < message->n_strfield; i++) {
        texts[i] = gb_rpc_slice(message->strfield[i]);
    }
    *out = (struct goblin_client_meta){message->uintfield, message->n_uintfield, texts,
                                       message->n_strfield};
    return GOBLIN_OK;
}
