/*
 * Metadata of objects written through gRPC: entries in the format of http_meta.h, so that each
 * protocol skips what it does not know. The update time is HTTP's GB_HTTP_META_MODIFIED.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_META_H
#define GB_PROTO_KV_META_H

#include <goblin/goblin.h>

#include "proto/http/http_meta.h"

/* What gb_kv_meta_stamp leaves for user metadata, with the two leading bytes. */
#define GB_KV_META_USER_MAX (GOBLIN_META_MAX - 22u)

/* One item of user metadata each, after gb_http_meta_begin. Numbers first, then texts. */
void gb_kv_meta_add_number(struct gb_http_meta_writer *writer, uint64_t number);
void gb_kv_meta_add_text(struct gb_http_meta_writer *writer, struct goblin_slice text);

/* Writes `user`, which may be empty, with the update time and the TTL (0: none). Returns the
 * length. */
size_t gb_kv_meta_stamp(unsigned char out[GOBLIN_META_MAX], struct goblin_slice user,
                        int64_t now_ms, uint64_t ttl_ms);

/* The length of the TTL that the object was written with; 0: none. */
uint64_t gb_kv_meta_ttl_ms(struct goblin_slice meta);

struct gb_kv_meta_item {
    bool is_text;
    uint64_t number;
    struct goblin_slice text;
};

/* The next item of user metadata; *at is 0 at first. */
bool gb_kv_meta_next(struct goblin_slice meta, size_t *at, struct gb_kv_meta_item *item);

#endif
