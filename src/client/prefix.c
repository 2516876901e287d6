/*
 * Filters the events of a prefix watch across reconnects: see prefix.h.
 *
 * Problem: Each new stream lists all existing keys, then sends a SYNCED marker, then changes. The
 * application must see only the differences, including keys that were deleted while no stream was
 * open.
 *
 * Method: Mark and sweep. Each key in the tree records the last stream that sent it. A listed key
 * is reported only if its version or value differs from the last report. At the marker, the keys
 * that the stream has not listed are reported as deleted.
 *
 * Invariants: The tree holds exactly the keys that were last reported as present.
 */
#include "client/prefix.h"

#include <errno.h>
#include <search.h>
#include <stdlib.h>

#include "base/bits.h"
#include "client/reported.h"
#include "generated/goblin_coordination.pb-c.h"
#include "rpc/message.h"

/* A key that was last reported as present. */
struct known {
    struct goblin_slice key; /* first member, because the tree is searched with a bare slice */
    struct gb_reported reported;
    uint64_t stream; /* the last stream that sent the key */
    struct known *next_gone;
    unsigned char bytes[];
};

/* Collects, in key order and linked by next_gone, the keys that `stream` has not listed. */
struct sweep {
    uint64_t stream;
    struct known **tail;
};

static int compare_keys(const void *left, const void *right)
{
    const struct goblin_slice *a = left;
    const struct goblin_slice *b = right;
    int order = memcmp(a->data, b->data, gb_min(a->len, b->len));
    return order != 0 ? order : gb_order_u64(a->len, b->len);
}

static struct known *find_key(const struct gb_prefix *prefix, struct goblin_slice key)
{
    struct known *const *node = tfind(&key, &prefix->keys, compare_keys);
    return node != NULL ? *node : NULL;
}

/* Adds a key to the tree. Returns NULL if memory ran out. */
static struct known *add_key(struct gb_prefix *prefix, uint64_t stream, struct goblin_slice key)
{
    struct known *known = malloc(sizeof(*known) + key.len);
    if (known == NULL) {
        return NULL;
    }
    *known = (struct known){.key = {known->bytes, key.len}, .stream = stream};
    memcpy(known->bytes, key.data, key.len);
    if (tsearch(known, &prefix->keys, compare_keys) == NULL) {
        free(known);
        return NULL;
    }
    return known;
}

static int handle_put(struct gb_prefix *prefix, uint64_t stream, const Goblin__V1__Entry *entry)
{
    const struct goblin_client_event event = {
        .status = GOBLIN_OK,
        .key = gb_rpc_slice(entry->key),
        .value = gb_rpc_slice(entry->value),
        .version = entry->version,
        .size = entry->size,
        .value_omitted = entry->value_omitted,
    };
    struct known *known = find_key(prefix, event.key);
    if (known == NULL) {
        known = add_key(prefix, stream, event.key);
    }
    if (known == NULL) {
        return -ENOMEM;
    }
    /* If this stream has sent the key before, the event is a change and not part of the list, so it
     * is always reported. */
    bool should_report = gb_reported_update(&known->reported, &event) || known->stream == stream;
    known->stream = stream;
    if (should_report) {
        prefix->report(prefix->arg, &event);
    }
    return GOBLIN_OK;
}

/* Removes a key from the tree and reports it as deleted. */
static void remove_and_report(struct gb_prefix *prefix, struct known *known, uint64_t version)
{
    (void)tdelete(known, &prefix->keys, compare_keys);
    prefix->report(prefix->arg, &(struct goblin_client_event){
                                    .status = GOBLIN_MISS, .key = known->key, .version = version});
    free(known);
}

/* Appends a key to the sweep's list if the stream has not listed it. A twalk_r callback: the
 * `postorder` and `leaf` visits occur in key order. */
static void collect_unlisted(const void *node, VISIT visit, void *arg)
{
    struct known *known = *(struct known *const *)node;
    struct sweep *sweep = arg;
    if ((visit == postorder || visit == leaf) && known->stream != sweep->stream) {
        *sweep->tail = known;
        sweep->tail = &known->next_gone;
    }
}

/* Handles the SYNCED marker: reports the unlisted keys as deleted, then the marker itself. The keys
 * are collected first, because the tree must not change during the walk. */
static void handle_synced(struct gb_prefix *prefix, uint64_t stream, uint64_t version)
{
    struct known *gone = NULL;
    twalk_r(prefix->keys, collect_unlisted, &(struct sweep){stream, &gone});
    while (gone != NULL) {
        struct known *known = gone;
        gone = known->next_gone;
        remove_and_report(prefix, known, known->reported.version);
    }
    prefix->report(prefix->arg, &(struct goblin_client_event){.status = GOBLIN_CLIENT_SYNCED,
                                                              .version = version});
}

static int handle_change(struct gb_prefix *prefix, uint64_t stream, const Goblin__V1__Event *event)
{
    if (event->entry == NULL || event->entry->key.len == 0) {
        return -EPROTO;
    }
    if (event->kind == GOBLIN__V1__EVENT__KIND__PUT) {
        return handle_put(prefix, stream, event->entry);
    }
    if (event->kind != GOBLIN__V1__EVENT__KIND__DELETE) {
        return -EPROTO;
    }
    /* The key is not in the tree if it had already expired when the list was made. */
    struct known *known = find_key(prefix, gb_rpc_slice(event->entry->key));
    if (known != NULL) {
        remove_and_report(prefix, known, event->entry->version);
    }
    return GOBLIN_OK;
}

int gb_prefix_handle_response(struct gb_prefix *prefix, uint64_t stream,
                              const Goblin__V1__WatchPrefixResponse *message)
{
    int rc = GOBLIN_OK;
    for (size_t i = 0; i < message->n_events && rc >= 0; i++) {
        if (message->events[i]->kind == GOBLIN__V1__EVENT__KIND__SYNCED) {
            handle_synced(prefix, stream, message->header->latestversion);
        } else {
            rc = handle_change(prefix, stream, message->events[i]);
        }
    }
    return rc;
}

void gb_prefix_fini(struct gb_prefix *prefix)
{
    tdestroy(prefix->keys, free);
    prefix->keys = NULL;
}
