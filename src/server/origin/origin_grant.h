/*
 * The copies, grants and markers that --s3 stores. See docs/adr/0046-s3-copies-and-grants.md.
 *
 * Problem: Many readers, with different access keys and headers, read the same object. They should
 * share its bytes, but each needs its own permission and headers from the origin.
 *
 * Method: Each version of an object has one *copy*, stored like a variant whose id is a digest of
 * its ETag, size and encoding. A copy supplies only bytes. A *grant* is the origin's response to
 * one reader: it names a version and has the headers that this reader gets. With --s3-ttl grants
 * are stored too. The *marker* at the object's key lists the copies; its last entry is the current
 * version.
 *
 * A *version* here is always one at the origin, and a *copy id* names it. The number that the store
 * assigns at each write of the marker (goblin_info.version) is the marker's *revision*.
 *
 * Invariants: A stored grant is valid only while the marker has the revision that it had when
 * the grant was written. So a purge or a new current version ends all grants of an object at once.
 *
 * Threads: any loop.
 */
#ifndef GB_SERVER_ORIGIN_GRANT_H
#define GB_SERVER_ORIGIN_GRANT_H

#include "server/origin/origin_keys.h"

/* How long a copy stays in a store that does not evict it. */
#define GB_ORIGIN_COPY_KEEP_S (INT64_C(30) * 86400)

/* Flags for the requests that a grant covers in addition to a plain HEAD. */
enum gb_origin_grant_scope {
    GB_ORIGIN_GRANT_READ = 1,      /* the origin would let the reader GET the bytes */
    GB_ORIGIN_GRANT_CHECKSUMS = 2, /* its headers describe the whole object, not a range */
};

struct gb_origin_grant {
    unsigned char *meta; /* owned: in the format of origin_kept.h; NULL: there is no grant */
    size_t meta_len;
    struct gb_origin_kept kept; /* parsed from `meta`; its variant names the copy */
    int64_t expires_ms;         /* the expiry from which `kept` computes its age */
    uint64_t size;
    unsigned scope;
};

/* A parsed copy of an object's marker. */
struct gb_origin_marker {
    uint64_t revision; /* 0: there is no marker */
    int64_t expires_ms;
    bool has_old_ids; /* written by release 0.3, whose copies have the ids of their readers */
    size_t count;
    char ids[GB_ORIGIN_KEPT_VARIANTS][GB_ORIGIN_KEPT_ID_BYTES];
};

/* Computes the copy id of the version that a response carries. Returns false if the response has no
 * strong ETag or no size. */
bool gb_origin_grant_copy_id(const struct gb_origin_representation *object,
                             struct gb_origin_variant *out);

/* Parses a marker from an object's metadata. Zeroes *marker if `info` is NULL or the object is not
 * a marker. */
void gb_origin_grant_read_marker(struct gb_origin_marker *marker, const struct goblin_info *info,
                                 struct goblin_slice meta);

/* Replaces *grant by the grant in a 200 or 206 response for `copy_id`, an object of `size` bytes.
 * Returns false, and leaves *grant empty, if out of memory. */
bool gb_origin_grant_from_head(struct gb_origin_grant *grant, const struct gb_origin *origin,
                               const struct gb_origin_head *head, struct gb_http_text copy_id,
                               uint64_t size);

/* The reader and the marker for which a stored grant is valid. */
struct gb_origin_grant_owner {
    struct gb_http_text reader; /* a digest of the access key and the headers that policies see */
    uint64_t marker_revision;
};

/* Replaces *grant by the stored grant in `meta`. Returns false, and leaves *grant empty, if that
 * grant does not belong to `owner`. Its lifetime is cut to the present --s3-ttl, but the caller
 * must check whether it is still fresh. */
bool gb_origin_grant_from_store(struct gb_origin_grant *grant, const struct gb_origin *origin,
                                struct goblin_slice meta, struct gb_origin_grant_owner owner);
void gb_origin_grant_clear(struct gb_origin_grant *grant);

/* Returns a counter that grows whenever the object is purged or its grants are ended, and with the
 * same events for some other objects. */
uint64_t gb_origin_grant_epoch(struct gb_origin *origin, struct goblin_slice key);

/* The arguments of gb_origin_grant_store, which copies all of them. */
struct gb_origin_grant_update {
    struct goblin_slice key; /* the object's key */
    const struct gb_origin_grant *grant;
    const struct gb_origin_marker *marker; /* as it was before the request to the origin */
    uint64_t epoch;                        /* gb_origin_grant_epoch at that time */
    struct gb_http_text reader;
    bool is_current; /* the request named no version */
    /* Called only if gb_origin_grant_store returns GB_PENDING. */
    void (*done)(void *arg);
    void *arg;
};

/* Lists the grant's version in the marker. Also stores the grant, if it has a lifetime and the
 * object's epoch is still `epoch`. Returns GB_PENDING or GOBLIN_OK. Errors are ignored, since
 * they cost only another request to the origin. */
int gb_origin_grant_store(struct gb_origin *origin, struct gb_loop *loop,
                          const struct gb_origin_grant_update *update);

struct gb_origin_grant_end {
    struct goblin_slice key;    /* the object's key; copied */
    const char *unless_current; /* do nothing if this copy id is current; may be NULL */
    /* May be NULL. Called only if gb_origin_grant_end returns GB_PENDING. */
    void (*done)(void *arg, int result);
    void *arg;
};

/* Ends all stored grants of an object, but keeps its copies. Grants that have been requested and
 * not yet stored are not stored. Returns as gb_backend_edit does. */
int gb_origin_grant_end(struct gb_loop *loop, const struct gb_origin_grant_end *end);

#endif
