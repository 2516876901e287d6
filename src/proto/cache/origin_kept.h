/*
 * What is stored of an origin's answer, as metadata (http_meta.h).
 * docs/internals/server-format.md has the bytes.
 *
 * An object's age needs no clock of its own: it is kept for so many seconds from its birth, so its
 * birth is its expiry less those seconds.
 *
 * Threads: pure functions, any thread. Nothing is allocated; texts lie in the metadata.
 */
#ifndef GB_PROTO_ORIGIN_KEPT_H
#define GB_PROTO_ORIGIN_KEPT_H

#include "proto/cache/origin_head.h"
#include "proto/http/http_meta.h"

enum {
    /* Of the metadata of a head of GB_ORIGIN_HEAD_MAX bytes. */
    GB_ORIGIN_KEPT_MAX = GB_ORIGIN_HEAD_MAX + GB_ORIGIN_HEAD_ETAG_MAX + 256,
    /* Variants that a key has at once, and the bytes by which its marker lists each. */
    GB_ORIGIN_KEPT_VARIANTS = 64,
    GB_ORIGIN_KEPT_ID_BYTES = 8,
};

/* Of an object whose body is stored in pages. */
struct gb_origin_record {
    uint64_t id; /* in the pages' keys; 0: the object is not paged */
    uint64_t size;
    uint64_t page_bytes;
};

struct gb_origin_kept {
    bool is_object;   /* it came from an origin */
    bool is_vary;     /* a marker: which object is meant depends on `vary` */
    bool is_old;      /* as release 0.1 wrote it: with a few fields, or without a list */
    bool has_expires; /* of an old object */
    uint64_t source;  /* which origin sent it; 0: it does not say */
    struct gb_origin_record record;
    bool record_is_checked; /* each page was compared with it in full; release 0.3 did not */
    int64_t birth_s;
    int64_t kept_s;
    int64_t lifetime_s;
    int64_t modified_ms;
    struct gb_http_text etag;
    struct gb_http_text lines;      /* absent: they were left out */
    struct gb_http_text variant;    /* absent: it is the only one */
    struct gb_http_text vary;       /* of a marker */
    struct gb_http_text variants;   /* of a marker: their ids, oldest first */
    struct gb_http_text grant;      /* of an S3 grant: its own entry */
    struct gb_cache_response cache; /* for gb_cache_control_use */
};

/* Writes the metadata of an answer, and the variant that it is. Set-Cookie and what does not pass
 * are left out, and a Date is added if there is none. `lines` false leaves all fields out. False:
 * it does not fit. */
bool gb_origin_kept_write(const struct gb_origin_head *head, struct gb_http_text variant,
                          bool lines, struct gb_http_meta_writer *writer);

/* Adds which origin sent it. False: it does not fit. */
bool gb_origin_kept_write_source(uint64_t source, struct gb_http_meta_writer *writer);

/* Adds the record, if it has an id. False: it does not fit. */
bool gb_origin_kept_write_pages(const struct gb_origin_record *record,
                                struct gb_http_meta_writer *writer);

/* Writes a marker. */
bool gb_origin_kept_write_marker(struct gb_http_text vary, struct gb_http_text variants,
                                 struct gb_http_meta_writer *writer);

/* Reads metadata. `expires_ms` is the object's; one that never expires has been meddled with, and
 * counts as stale. Somebody else's metadata is neither object nor marker. */
void gb_origin_kept_read(struct gb_origin_kept *kept, const void *meta, size_t len,
                         int64_t expires_ms);

/* Whether a marker lists the variant with this id. */
bool gb_origin_kept_lists(const struct gb_origin_kept *marker, const void *id);

#endif
