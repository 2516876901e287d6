/* What a prefix watch has reported: see prefix.h. */
#include "client/prefix.h"

#include <errno.h>
#include <search.h>
#include <stdlib.h>

#include "base/bits.h"
#include "client/reported.h"
#include "generated/goblin_coordination.pb-c.h"
#include "rpc/message.h"

struct known {
    struct goblin_slice key; /* first: the tree is searched with a slice */
    struct gb_reported reported;
    uint64_t stream; /* the last one that had the key */
    struct known *next_gone;
    unsigned char bytes[];
};

/* The keys that a stream has not listed, in order. */
struct sweep {
    uint64_t stream;
    struct known **tail;
};

static int compare(const void *left, const void *right)
{
    const struct goblin_slice *a = left;
    const struct goblin_slice *b = right;
    int order = memcmp(a->data, b->data, gb_min(a->len, b->len));
    return order != 0 ? order : (a->len > b->len) - (a->len < b->len);
}

static struct known *find(const struct gb_prefix *prefix, struct goblin_slice key)
{
    struct known *const *node = tfind(&key, &prefix->keys, compare);
    return node != NULL ? *node : NULL;
}

/* NULL: out of memory. */
static struct known *add(struct gb_prefix *prefix, uint64_t stream, struct goblin_slice key)
{
    struct known *known = malloc(sizeof(*known) + key.len);
    if (known == NULL) {
        return NULL;
    }
    *known = (struct known){.key = {known->bytes, key.len}, .stream = stream};
    memcpy(known->bytes, key.data, key.len);
    if (tsearch(known, &prefix->keys, compare) == NULL) {
        free(known);
        return NULL;
    }
    return known;
}

static int take_put(struct gb_prefix *prefix, uint64_t stream, const Goblin__V1__Entry *entry)
{
    const struct goblin_client_event event = {
        .status = GOBLIN_OK,
        .key = gb_rpc_slice(entry->key),
        .value = gb_rpc_slice(entry->value),
        .version = entry->version,
        .size = entry->size,
        .value_omitted = entry->value_omitted,
    };
    struct known *known = find(prefix, event.key);
    known = known != NULL ? known : add(prefix, stream, event.key);
    if (known == NULL) {
        return -ENOMEM;
    }
    bool is_news = gb_reported_update(&known->reported, &event) || known->stream == stream;
    known->stream = stream;
    if (is_news) {
        prefix->report(prefix->arg, &event);
    }
    return GOBLIN_OK;
}

static void forget(struct gb_prefix *prefix, struct known *known, uint64_t version)
{
    (void)tdelete(known, &prefix->keys, compare);
    prefix->report(prefix->arg, &(struct goblin_client_event){
                                    .status = GOBLIN_MISS, .key = known->key, .version = version});
    free(known);
}

static void collect(const void *node, VISIT visit, void *arg)
{
    struct known *known = *(struct known *const *)node;
    struct sweep *sweep = arg;
    if ((visit == postorder || visit == leaf) && known->stream != sweep->stream) {
        *sweep->tail = known;
        sweep->tail = &known->next_gone;
    }
}

static void take_marker(struct gb_prefix *prefix, uint64_t stream, uint64_t version)
{
    struct known *gone = NULL;
    twalk_r(prefix->keys, collect, &(struct sweep){stream, &gone});
    while (gone != NULL) {
        struct known *known = gone;
        gone = known->next_gone;
        forget(prefix, known, known->reported.version);
    }
    prefix->report(prefix->arg, &(struct goblin_client_event){.status = GOBLIN_CLIENT_SYNCED,
                                                              .version = version});
}

static int take_change(struct gb_prefix *prefix, uint64_t stream, const Goblin__V1__Event *event)
{
    if (event->entry == NULL || event->entry->key.len == 0) {
        return -EPROTO;
    }
    if (event->kind == GOBLIN__V1__EVENT__KIND__PUT) {
        return take_put(prefix, stream, event->entry);
    }
    if (event->kind != GOBLIN__V1__EVENT__KIND__DELETE) {
        return -EPROTO;
    }
    /* A key that had expired when the list was made is not known. */
    struct known *known = find(prefix, gb_rpc_slice(event->entry->key));
    if (known != NULL) {
        forget(prefix, known, event->entry->version);
    }
    return GOBLIN_OK;
}

int gb_prefix_take(struct gb_prefix *prefix, uint64_t stream,
                   const Goblin__V1__WatchPrefixResponse *message)
{
    int rc = GOBLIN_OK;
    for (size_t i = 0; i < message->n_events && rc >= 0; i++) {
        if (message->events[i]->kind == GOBLIN__V1__EVENT__KIND__SYNCED) {
            take_marker(prefix, stream, message->header->latestversion);
        } else {
            rc = take_change(prefix, stream, message->events[i]);
        }
    }
    return rc;
}

void gb_prefix_fini(struct gb_prefix *prefix)
{
    tdestroy(prefix->keys, free);
    prefix->keys = NULL;
}
