/*
 * What --s3 stores beside an object's bytes. See docs/adr/0046-s3-copies-and-grants.md.
 *
 * Each version of an object has one *copy*, stored like a variant whose id is a digest of its ETag,
 * size and encoding. A copy supplies only bytes. A *grant* is the origin's answer to one reader: it
 * names a version and has the headers that this reader gets. With --s3-ttl it is stored too.
 *
 * The marker at the object's key lists the copies, and its last entry is the current version. A
 * stored grant counts only while the marker has the store version that it had when the grant was
 * written. So a purge or a new current version ends all grants of an object at once.
 *
 * Threads: any loop.
 */
#ifndef GB_SERVER_ORIGIN_GRANT_H
#define GB_SERVER_ORIGIN_GRANT_H

#include "server/origin/origin_keys.h"

/* How long a copy stays in a store that does not evict it. */
#define GB_ORIGIN_COPY_KEEP_S (INT64_C(30) * 86400)

/* What a grant is good for, besides a plain HEAD. */
enum gb_origin_grant_scope {
    GB_ORIGIN_GRANT_READ = 1,      /* the origin would let the reader GET the bytes */
    GB_ORIGIN_GRANT_CHECKSUMS = 2, /* its headers are about the whole object, not a range */
};

struct gb_origin_grant {
    unsigned char *meta; /* owned: as in origin_kept.h; NULL: there is no grant */
    size_t meta_len;
    struct gb_origin_kept kept; /* parsed from `meta`; its variant names the copy */
    int64_t expires_ms;         /* from which `kept` computes its age */
    uint64_t size;
    unsigned scope;
};

/* An object's marker as it was read. */
struct gb_origin_marker {
    uint64_t version; /* in the store; 0: there is no marker */
    int64_t expires_ms;
    bool has_old_ids; /* of release 0.3, whose copies have the ids of their readers */
    size_t count;
    char ids[GB_ORIGIN_KEPT_VARIANTS][GB_ORIGIN_KEPT_ID_BYTES];
};

/* The id of the version that a response carries. False: it has no strong ETag or no size. */
bool gb_origin_grant_version(const struct gb_origin_representation *object,
                             struct gb_origin_variant *out);

void gb_origin_grant_read_marker(struct gb_origin_marker *marker, const struct goblin_info *info,
                                 struct goblin_slice meta);

/* Replaces *grant by the one in a 200 or 206 for `version`, of `size` bytes. False: out of memory,
 * and there is no grant. */
bool gb_origin_grant_from_head(struct gb_origin_grant *grant, const struct gb_origin *origin,
                               const struct gb_origin_head *head, struct gb_http_text version,
                               uint64_t size);

/* What a stored grant belongs to. */
struct gb_origin_grant_owner {
    struct gb_http_text reader; /* a digest of the access key and the headers that policies see */
    uint64_t marker_version;
};

/* Replaces *grant by a stored one. False: that is not the owner's, and there is no grant. Its
 * lifetime is cut to the present --s3-ttl, but whether it is fresh is for the caller to check. */
bool gb_origin_grant_from_store(struct gb_origin_grant *grant, const struct gb_origin *origin,
                                struct goblin_slice meta, struct gb_origin_grant_owner owner);
void gb_origin_grant_clear(struct gb_origin_grant *grant);

/* What the store is to learn from a grant. All of it is copied. */
struct gb_origin_grant_update {
    struct goblin_slice key; /* the object's */
    const struct gb_origin_grant *grant;
    const struct gb_origin_marker *marker; /* as it was before the origin was asked */
    uint64_t epoch;                        /* gb_origin_epoch at that time */
    struct gb_http_text reader;
    bool is_current; /* the request named no version */
    /* Not called if gb_origin_grant_store returns something else than GB_PENDING. */
    void (*done)(void *arg);
    void *arg;
};

/* Lists the version in the marker, and stores the grant if it has a lifetime and the key has not
 * been purged since `epoch`. Returns GB_PENDING or GOBLIN_OK: a failure costs only a request. */
int gb_origin_grant_store(struct gb_origin *origin, struct gb_loop *loop,
                          const struct gb_origin_grant_update *update);

struct gb_origin_grant_end {
    struct goblin_slice key;    /* the object's; copied */
    const char *unless_current; /* the id of a version; NULL: in any case */
    /* May be NULL. Called only if gb_origin_grant_end returns GB_PENDING. */
    void (*done)(void *arg, int result);
    void *arg;
};

/* Ends all stored grants of an object, and keeps its copies. Returns as gb_backend_edit. */
int gb_origin_grant_end(struct gb_loop *loop, const struct gb_origin_grant_end *end);

#endif
