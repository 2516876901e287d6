/*
 * Encodes the metadata of objects that are written through gRPC. It consists of entries in the
 * format of http_meta.h, so each protocol can skip the entries that it does not know. The update
 * time is stored as HTTP's GB_HTTP_META_MODIFIED.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_META_H
#define GB_PROTO_KV_META_H

#include <goblin/goblin.h>

#include "proto/http/http_meta.h"

/* The maximum length of encoded user metadata, including its two leading bytes. The rest is
 * reserved for the entries that gb_kv_meta_stamp adds. */
#define GB_KV_META_USER_MAX (GOBLIN_META_MAX - 22u)

/* Append one item of user metadata. Call gb_http_meta_begin first, and add all numbers before the
 * texts. */
void gb_kv_meta_add_number(struct gb_http_meta_writer *writer, uint64_t number);
void gb_kv_meta_add_text(struct gb_http_meta_writer *writer, struct goblin_slice text);

/* Writes the metadata to store: the update time, the TTL (unless `ttl_ms` is 0), and the items of
 * `user`, which may be empty. Returns its length. */
size_t gb_kv_meta_stamp(unsigned char out[GOBLIN_META_MAX], struct goblin_slice user,
                        int64_t now_ms, uint64_t ttl_ms);

/* Returns the TTL with which the object was written, or 0 if the metadata records none. */
uint64_t gb_kv_meta_ttl_ms(struct goblin_slice meta);

struct gb_kv_meta_item {
    bool is_text;
    uint64_t number;
    struct goblin_slice text;
};

/* Reads the next item of user metadata and advances *at, which must start at 0. Returns false after
 * the last item. */
bool gb_kv_meta_next(struct goblin_slice meta, size_t *at, struct gb_kv_meta_item *item);

#endif
