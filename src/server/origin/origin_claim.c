/* Which of several fills of one key may store it: see origin_claim.h. */
#include "server/origin/origin_claim.h"

#include <string.h>

#include "server/origin/origin_internal.h"

static bool is_streaming_locked(const struct gb_origin_fill *fill, struct goblin_slice key)
{
    return fill->entry.claim >= GB_ORIGIN_CLAIM_STREAM && fill->object.key_len == key.len &&
           memcmp(fill->object.key, key.data, key.len) == 0;
}

static bool is_rival_locked(const struct gb_origin_fill *fill, const struct gb_origin_fill *other)
{
    return other != fill && is_streaming_locked(other, (struct goblin_slice){fill->object.key,
                                                                             fill->object.key_len});
}

static bool differs(const struct gb_origin_fill *fill, const struct gb_origin_head *b)
{
    const struct gb_origin_head *a = &fill->head;
    uint64_t length =
        fill->paging.role == GB_ORIGIN_ROLE_RECORD ? fill->paging.record.size : a->length;
    return a->cache.status != b->cache.status || length != b->length ||
           a->cache.modified_s != b->cache.modified_s || !gb_http_text_equal(a->etag, b->etag);
}

static bool outranks_rivals_locked(const struct gb_origin_fill *fill)
{
    const struct goblin_slice base = fill->request.base;
    bool outranks = true;
    for (struct gb_origin_fill *other = *gb_origin_bucket(fill->origin, base); other != NULL;
         other = other->entry.chain) {
        if (!is_rival_locked(fill, other)) {
            continue;
        }
        if (fill->request.control.no_cache || differs(fill, &other->head)) {
            gb_origin_unshare_locked(other);
            atomic_store(&other->entry.doomed, true);
        }
        outranks =
            outranks && gb_origin_is_doomed(other) && other->entry.claim != GB_ORIGIN_CLAIM_COMMIT;
    }
    return outranks;
}

bool gb_origin_claim_take(struct gb_origin_fill *fill, enum gb_origin_claim wanted)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    bool granted = !gb_origin_is_doomed(fill);
    if (granted) {
        granted = fill->entry.claim == GB_ORIGIN_CLAIM_STREAM || outranks_rivals_locked(fill);
        fill->entry.claim = granted ? wanted : GB_ORIGIN_CLAIM_YIELDED;
    }
    (void)pthread_mutex_unlock(&fill->origin->lock);
    return granted;
}

static struct gb_origin_fill *find_writer_locked(struct gb_origin *origin, struct goblin_slice base,
                                                 struct goblin_slice key)
{
    struct gb_origin_fill *fill = *gb_origin_bucket(origin, base);
    while (fill != NULL && (!is_streaming_locked(fill, key) || gb_origin_is_doomed(fill))) {
        fill = fill->entry.chain;
    }
    return fill;
}

static struct gb_origin_follower *join_locked(struct gb_origin_fill *fill, struct gb_loop *loop)
{
    struct gb_origin_follower *follower = gb_origin_follower_create(fill, loop);
    if (follower != NULL) {
        gb_origin_ref(fill);
    }
    return follower;
}

struct gb_origin_follower *gb_origin_follow_writer(struct gb_origin *origin, struct gb_loop *loop,
                                                   struct goblin_slice base,
                                                   struct goblin_slice key)
{
    (void)pthread_mutex_lock(&origin->lock);
    struct gb_origin_fill *fill = find_writer_locked(origin, base, key);
    struct gb_origin_follower *follower = fill != NULL ? join_locked(fill, loop) : NULL;
    (void)pthread_mutex_unlock(&origin->lock);
    return follower;
}

struct gb_origin_follower *gb_origin_follow_rival(const struct gb_origin_follower *own)
{
    const struct gb_origin_fill *fill = own->fill;
    const struct goblin_slice key = {fill->object.key, fill->object.key_len};
    struct gb_origin_follower *follower = NULL;
    (void)pthread_mutex_lock(&fill->origin->lock);
    struct gb_origin_fill *rival = find_writer_locked(fill->origin, fill->request.base, key);
    if (rival != NULL) {
        const struct gb_http_text variant = {rival->response.variant.bytes,
                                             rival->response.variant.len};
        const struct gb_origin_part whole = {.of = gb_origin_match_head(&rival->head, variant),
                                             .request = fill->request.lines};
        if (gb_origin_match(&fill->origin->options, &whole, &fill->head) ==
            GB_ORIGIN_ANSWER_WHOLE) {
            follower = join_locked(rival, own->loop);
        }
    }
    (void)pthread_mutex_unlock(&fill->origin->lock);
    if (follower != NULL) {
        gb_origin_set_wake(follower, own->wake, own->arg);
    }
    return follower;
}

void gb_origin_claim_update(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    fill->entry.claim = GB_ORIGIN_CLAIM_WRITE;
    (void)pthread_mutex_unlock(&fill->origin->lock);
}
