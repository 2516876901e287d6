/*
 * Decides which of several fills of one key may store it. See origin_claim.h. The functions named
 * `_locked` need the table's lock.
 */
#include "server/origin/origin_claim.h"

#include <string.h>

#include "base/assert.h"
#include "server/origin/origin_internal.h"

static bool is_streaming_locked(const struct gb_origin_fill *fill, struct goblin_slice key)
{
    GB_ASSERT_LOCKED(&fill->origin->lock);
    return fill->entry.claim >= GB_ORIGIN_CLAIM_STREAM && fill->object.key_len == key.len &&
           memcmp(fill->object.key, key.data, key.len) == 0;
}

/* Returns whether `other` is another fill that streams to the key that `fill` wants to store. */
static bool is_competitor_locked(const struct gb_origin_fill *fill,
                                 const struct gb_origin_fill *other)
{
    return other != fill && is_streaming_locked(other, (struct goblin_slice){fill->object.key,
                                                                             fill->object.key_len});
}

/* Returns whether the fill's response and `b` show different versions of the object. */
static bool is_other_version(const struct gb_origin_fill *fill, const struct gb_origin_head *b)
{
    const struct gb_origin_head *a = &fill->head;
    uint64_t length =
        fill->paging.role == GB_ORIGIN_ROLE_RECORD ? fill->paging.record.size : a->length;
    return a->cache.status != b->cache.status || length != b->length ||
           a->cache.modified_s != b->cache.modified_s || !gb_http_text_equal(a->etag, b->etag);
}

/* Invalidates the competing streams that this fill supersedes: all of them if its request has
 * no-cache, otherwise those of another version. Returns whether the fill may write, which requires
 * that every competitor is invalidated and none is already committing. */
static bool displace_competitors_locked(const struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->origin->lock);
    const struct goblin_slice base = fill->request.base;
    bool may_write = true;
    for (struct gb_origin_fill *other = *gb_origin_bucket(fill->origin, base); other != NULL;
         other = other->entry.chain) {
        if (!is_competitor_locked(fill, other)) {
            continue;
        }
        if (fill->request.control.no_cache || is_other_version(fill, &other->head)) {
            gb_origin_unshare_locked(other);
            atomic_store(&other->entry.invalidated, true);
        }
        may_write = may_write && gb_origin_is_invalidated(other) &&
                    other->entry.claim != GB_ORIGIN_CLAIM_COMMIT;
    }
    return may_write;
}

bool gb_origin_claim_take(struct gb_origin_fill *fill, enum gb_origin_claim wanted)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    GB_DEV_ASSERT(fill->entry.claim == (wanted == GB_ORIGIN_CLAIM_COMMIT ? GB_ORIGIN_CLAIM_STREAM
                                                                         : GB_ORIGIN_CLAIM_NONE));
    bool granted = !gb_origin_is_invalidated(fill);
    if (granted) {
        /* A fill that is already streaming has won the key before. */
        granted = fill->entry.claim == GB_ORIGIN_CLAIM_STREAM || displace_competitors_locked(fill);
        fill->entry.claim = granted ? wanted : GB_ORIGIN_CLAIM_YIELDED;
    }
    (void)pthread_mutex_unlock(&fill->origin->lock);
    return granted;
}

/* Returns the fill that streams to `key` and is not invalidated, or NULL. */
static struct gb_origin_fill *find_writer_locked(struct gb_origin *origin, struct goblin_slice base,
                                                 struct goblin_slice key)
{
    GB_ASSERT_LOCKED(&origin->lock);
    struct gb_origin_fill *fill = *gb_origin_bucket(origin, base);
    while (fill != NULL && (!is_streaming_locked(fill, key) || gb_origin_is_invalidated(fill))) {
        fill = fill->entry.chain;
    }
    return fill;
}

static struct gb_origin_follower *join_locked(struct gb_origin_fill *fill, struct gb_loop *loop)
{
    GB_ASSERT_LOCKED(&fill->origin->lock);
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
    struct gb_origin_follower *follower = NULL;
    if (fill != NULL) {
        follower = join_locked(fill, loop);
    }
    (void)pthread_mutex_unlock(&origin->lock);
    return follower;
}

struct gb_origin_follower *gb_origin_follow_duplicate(const struct gb_origin_follower *follower)
{
    const struct gb_origin_fill *fill = follower->fill;
    const struct goblin_slice key = {fill->object.key, fill->object.key_len};
    struct gb_origin_follower *duplicate = NULL;
    (void)pthread_mutex_lock(&fill->origin->lock);
    struct gb_origin_fill *writer = find_writer_locked(fill->origin, fill->request.base, key);
    if (writer != NULL) {
        const struct gb_http_text variant = {writer->response.variant.bytes,
                                             writer->response.variant.len};
        const struct gb_origin_part whole = {.of = gb_origin_match_head(&writer->head, variant),
                                             .request = fill->request.lines};
        if (gb_origin_match(&fill->origin->options, &whole, &fill->head) == GB_ORIGIN_MATCH_WHOLE) {
            duplicate = join_locked(writer, follower->loop);
        }
    }
    (void)pthread_mutex_unlock(&fill->origin->lock);
    if (duplicate != NULL) {
        gb_origin_set_wake(duplicate, follower->wake, follower->arg);
    }
    return duplicate;
}

void gb_origin_claim_update(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    fill->entry.claim = GB_ORIGIN_CLAIM_WRITE;
    (void)pthread_mutex_unlock(&fill->origin->lock);
}

/* Returns a hash of the strong ETag of a 200 that all clients would get, and otherwise 0. */
static uint64_t hash_version(const struct gb_origin_head *head)
{
    return head->cache.status == 200 && !head->varies && head->etag.len > 0 &&
                   head->etag.at[0] == '"'
               ? gb_origin_hash((struct goblin_slice){head->etag.at, head->etag.len})
               : 0;
}

void gb_origin_claim_note_version(struct gb_origin_fill *fill)
{
    const struct goblin_slice key = fill->request.key;
    (void)pthread_mutex_lock(&fill->origin->lock);
    for (struct gb_origin_fill *other = *gb_origin_bucket(fill->origin, fill->request.base);
         other != NULL && fill->request.arriving_version == 0; other = other->entry.chain) {
        if (other->request.key.len == key.len &&
            memcmp(other->request.key.data, key.data, key.len) == 0 &&
            !gb_origin_is_invalidated(other) && gb_origin_has_responded(other) &&
            other->paging.role != GB_ORIGIN_ROLE_PAGE_FILL) {
            fill->request.arriving_version = hash_version(&other->head);
        }
    }
    (void)pthread_mutex_unlock(&fill->origin->lock);
}

bool gb_origin_claim_is_contradicted(const struct gb_origin_fill *fill)
{
    const uint64_t version = fill->request.arriving_version != 0 ? hash_version(&fill->head) : 0;
    return version != 0 && version != fill->request.arriving_version;
}
