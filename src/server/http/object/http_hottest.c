/*
 * Lists the keys with the most recent gets, as JSON. It is a form of the listing (http_list.c), so
 * it has the same permissions, and hides the same keys.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/hit_ratio.h>

#include "base/bits.h"
#include "base/json.h"
#include "server/http/object/http_object.h"

#define KEYS_MAX 256u

/* Returns as much of the key as the store has kept. */
static struct goblin_slice kept_part(const struct goblin_hot_key *hot)
{
    return (struct goblin_slice){hot->key, gb_min(hot->key_len, sizeof(hot->key))};
}

static int compare_shares(const void *a, const void *b)
{
    double first = ((const struct goblin_hot_key *)a)->share;
    double second = ((const struct goblin_hot_key *)b)->share;
    return gb_order_double(second, first);
}

/* Credits the gets of variants, headers and grants to their URL (origin_keys.h). The entries that
 * were merged get an empty key, and so do pages, whose keys name no URL. */
static void merge_by_url(struct goblin_hot_key *keys, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct goblin_slice key = kept_part(&keys[i]);
        const char *suffix = memmem(key.data, key.len, "\n#", 2);
        if (suffix != NULL) {
            keys[i].key_len = (size_t)(suffix - (const char *)key.data);
        }
        for (size_t j = 0; j < i && keys[i].key_len > 0 && keys[i].key_len <= key.len; j++) {
            if (keys[j].key_len == keys[i].key_len &&
                memcmp(keys[j].key, key.data, keys[i].key_len) == 0) {
                keys[j].share += keys[i].share;
                keys[i].key_len = 0;
            }
        }
    }
    qsort(keys, count, sizeof(*keys), compare_shares);
}

/* A hot key need not be stored. But one that is not may be the path of an origin's private
 * response, which is as secret as a query. */
static bool is_shown(const struct gb_http_conn *conn, const struct gb_http_hottest_filter *filter,
                     struct goblin_slice key)
{
    struct goblin_info info = {.size = 0};
    return key.len > 0 && key.len >= filter->prefix.len &&
           memcmp(key.data, filter->prefix.data, filter->prefix.len) == 0 &&
           !(filter->hides_queries &&
             (memchr(key.data, '?', key.len) != NULL ||
              goblin_stat(conn->http->loop->store, key, &info) != GOBLIN_OK)) &&
           gb_backend_is_visible(conn->http->loop->backend, key, &info);
}

/* Writes one entry, without the first `skip` bytes of its key. */
static void write_entry(struct gb_json *json, const struct goblin_hot_key *hot, size_t skip)
{
    const struct gb_http_text name = {(const char *)hot->key + skip, kept_part(hot).len - skip};
    char path[3 * sizeof(hot->key)];
    gb_json_object(json, NULL);
    gb_json_string_len(json, "key", name.at, name.len);
    gb_json_string_len(json, "path", path, (size_t)gb_http_path_encode(name, path, sizeof(path)));
    gb_json_rounded(json, "share", hot->share, 4);
    if (hot->key_len > sizeof(hot->key)) {
        gb_json_bool(json, "truncated", true);
    }
    gb_json_end(json);
}

int gb_http_hottest_write(struct gb_json *json, const struct gb_http_conn *conn,
                          const struct gb_http_hottest_filter *filter)
{
    struct goblin_hot_key *keys = calloc(KEYS_MAX, sizeof(*keys));
    if (keys == NULL) {
        return -ENOMEM;
    }
    size_t count = goblin_hot_keys(conn->http->loop->store, keys, KEYS_MAX);
    if (conn->http->origin != NULL) {
        merge_by_url(keys, count);
    }
    size_t shown = 0;
    for (size_t i = 0; i < count && shown < filter->limit; i++) {
        if (is_shown(conn, filter, kept_part(&keys[i]))) {
            write_entry(json, &keys[i], filter->skip);
            shown++;
        }
    }
    free(keys);
    return GOBLIN_OK;
}
