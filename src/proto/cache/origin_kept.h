/*
 * Writes and reads the stored ("kept") form of an origin's response: entries in the object's
 * metadata (http_meta.h). docs/internals/server-format.md defines the bytes.
 *
 * A key holds either the response itself or, if the response has a Vary field, a *marker*: an empty
 * object that lists the variants, which are stored under keys of their own.
 *
 * A response's age needs no separate timestamp. The metadata records how long the response is kept
 * after its creation, so the creation time is the object's expiry minus that duration.
 *
 * Threads: pure functions, any thread. Nothing is allocated; returned texts point into the
 * metadata.
 */
#ifndef GB_PROTO_ORIGIN_KEPT_H
#define GB_PROTO_ORIGIN_KEPT_H

#include "proto/cache/origin_head.h"
#include "proto/http/http_meta.h"

enum {
    /* Maximum size of the metadata for a head of GB_ORIGIN_HEAD_MAX bytes. */
    GB_ORIGIN_KEPT_MAX = GB_ORIGIN_HEAD_MAX + GB_ORIGIN_HEAD_ETAG_MAX + 256,
    /* Maximum number of variants of a key, and the size of each variant's id in the marker. */
    GB_ORIGIN_KEPT_VARIANTS = 64,
    GB_ORIGIN_KEPT_ID_BYTES = 8,
};

/* Describes an object whose body is stored in pages. */
struct gb_origin_record {
    uint64_t id; /* part of the pages' keys; 0: the object is not paged */
    uint64_t size;
    uint64_t page_bytes;
};

/* The parsed metadata of a stored response or marker. */
struct gb_origin_kept {
    bool is_object; /* a response from an origin */
    bool is_vary;   /* a marker: the request's `vary` fields select the object */
    /* Written by release 0.1: a response with only a few fields, or a marker without a list. */
    bool is_old;
    bool has_expires;   /* with is_old: the origin sent an Expires field */
    uint64_t source;    /* identifies the origin that sent it; 0: not recorded */
    uint64_t requester; /* gb_origin_head_requester of the request that got it; 0: not recorded */
    struct gb_origin_record record;
    /* Each page was fully compared with the record. Release 0.3 did not do that. */
    bool record_is_checked;
    /* It has the caching rules of any redirects that led to it. Releases up to 0.4 ignored them. */
    bool covers_redirects;
    /* Its headers may state a guessed lifetime, if a redirect led to it. Releases up to 0.7 added
     * such a Cache-Control. */
    bool may_state_guess;
    /* The creation time, and from then on how long the response is kept and how long it is
     * fresh. */
    int64_t birth_s;
    int64_t kept_s;
    int64_t lifetime_s;
    /* Last-Modified; -1: none. */
    int64_t modified_ms;
    struct gb_http_text etag;
    struct gb_http_text lines;    /* the field lines; absent if they were left out */
    struct gb_http_text variant;  /* identifies the variant; absent if the response does not vary */
    struct gb_http_text vary;     /* of a marker: the names in Vary */
    struct gb_http_text variants; /* of a marker: the variants' ids, oldest first */
    struct gb_http_text grant;    /* of an S3 grant: the GB_HTTP_META_GRANT entry */
    struct gb_cache_response cache; /* for gb_cache_control_use */
};

/* Writes the metadata of a response, including `variant` unless that is absent. Age, Set-Cookie and
 * the fields that gb_origin_head_passes rejects are left out, and a Date is added if there is none.
 * If `lines` is false, no field lines are written. Returns false if the metadata does not fit. */
bool gb_origin_kept_write(const struct gb_origin_head *head, struct gb_http_text variant,
                          bool lines, struct gb_http_meta_writer *writer);

/* Adds the number that identifies the origin. Returns false if it does not fit. */
bool gb_origin_kept_write_source(uint64_t source, struct gb_http_meta_writer *writer);

/* Adds the requester, unless that is 0. Returns false if it does not fit. */
bool gb_origin_kept_write_requester(uint64_t requester, struct gb_http_meta_writer *writer);

/* Returns whether the response's date can validate it for a request with these field lines. One
 * that was never fresh may be a single user's file, and another user's file at that URL may be as
 * old or older. */
bool gb_origin_kept_is_dated_for(const struct gb_origin_kept *kept, struct gb_http_text request);

/* Adds the description of a paged object, unless its id is 0. Returns false if it does not fit. */
bool gb_origin_kept_write_pages(const struct gb_origin_record *record,
                                struct gb_http_meta_writer *writer);

/* Writes the metadata of a marker. Returns false if it does not fit. */
bool gb_origin_kept_write_marker(struct gb_http_text vary, struct gb_http_text variants,
                                 struct gb_http_meta_writer *writer);

/* Parses the metadata of an object that expires at `expires_ms`. A response without an expiry has
 * been modified by another writer, and counts as stale. So does one whose lifetime an earlier
 * release has guessed. For metadata of any other kind, neither is_object nor is_vary is set. */
void gb_origin_kept_read(struct gb_origin_kept *kept, const void *meta, size_t len,
                         int64_t expires_ms);

/* Returns whether a marker lists the variant whose id is the GB_ORIGIN_KEPT_ID_BYTES at `id`. */
bool gb_origin_kept_lists(const struct gb_origin_kept *marker, const void *id);

#endif
