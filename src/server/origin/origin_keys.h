/*
 * The keys under which an origin's answers are stored, and removing them.
 *
 *     KEY               the answer or, if it varies, a marker that lists its variants
 *     KEY \n# ID        a variant; it counts only while the marker lists it
 *     either, \n#h      the head of that object, if the object has the flag GB_ORIGIN_HEAD_APART
 *     KEY \n#g READER   with --s3: a grant (origin_grant.h)
 *     \n#p ID NUMBER    a page of the object whose record has this id (origin_paging.h)
 *
 * A head lies apart when it does not fit the object's metadata, or when a 304 has updated it: then
 * the body need not be written again. Its value is what the metadata would be (origin_kept.h), and
 * its metadata is the object's version.
 */
#ifndef GB_SERVER_ORIGIN_KEYS_H
#define GB_SERVER_ORIGIN_KEYS_H

#include "proto/cache/origin_kept.h"
#include "server/loop/work.h"
#include "server/origin/origin.h"

#define GB_ORIGIN_HEAD_APART   1u
#define GB_ORIGIN_KEY_MORE     24u /* bytes that those keys have beyond KEY, at most */
#define GB_ORIGIN_PAGE_KEY_MAX 40u
#define GB_ORIGIN_VARY_MAX     3072u /* of the list of names in Vary */
#define GB_ORIGIN_VARIANT_MAX  1024u

/* What tells a variant from the others: a SHA-256 of the request's fields that Vary names, which
 * begins with its id. Under an old marker, the fields themselves. */
struct gb_origin_variant {
    size_t len; /* 0: there is none */
    char bytes[GB_ORIGIN_VARIANT_MAX];
};

/* The variant that a request with these `lines` selects. False: no variant can be told. */
bool gb_origin_select(struct gb_http_text vary, struct gb_http_text lines, bool old,
                      struct gb_origin_variant *out);

uint64_t gb_origin_hash(struct goblin_slice key);

/* A SHA-256 over the texts and their lengths. False: out of memory. */
bool gb_origin_digest(const struct gb_http_text *texts, size_t count,
                      struct gb_origin_variant *out);

/* These append to a key of `len` bytes, and return the new length. */
size_t gb_origin_variant_key(unsigned char *key, size_t len, const void *id);
size_t gb_origin_old_variant_key(unsigned char *key, size_t len,
                                 const struct gb_origin_variant *variant);
size_t gb_origin_grant_key(unsigned char *key, size_t len, const void *reader);
size_t gb_origin_head_key(unsigned char *key, size_t len);

struct goblin_slice gb_origin_page_key(char key[GB_ORIGIN_PAGE_KEY_MAX],
                                       const struct gb_origin_record *record, uint64_t page);

/* Whether it has the form of a variant's, a page's or a head's key. */
bool gb_origin_is_own_key(struct goblin_slice key);

/* Where a purge began among the fills, so that later ones cannot keep it waiting. Zeroed before its
 * first try, and kept for the others. */
struct gb_origin_cutoff {
    uint64_t first_later;
};

struct gb_origin_purge {
    struct goblin_slice key; /* copied */
    uint64_t version;        /* only if the key still has this one; 0: whatever it has */
    bool
        keeps_key; /* the caller has stopped the fills, and deletes the key right after this call */
    /* May be NULL. Not called when gb_origin_purge answered at once. */
    void (*done)(void *arg, int result);
    void *arg;
};

/* Deletes a key with its variants and heads. Without `version`, fills of it that are under way
 * store nothing. Returns GOBLIN_OK, GOBLIN_MISS if the key had nothing, a fault, or GB_PENDING. */
int gb_origin_purge(struct gb_origin *origin, struct gb_loop *loop,
                    const struct gb_origin_purge *purge);

/* Makes the fills of `key`, or with `whole` false of all keys that begin with it, store nothing,
 * before the caller deletes those keys. False: one is writing already (origin_claim.h); call again
 * after a pause. Threads: any. */
bool gb_origin_purge_fills(struct gb_origin *origin, struct goblin_slice key, bool whole,
                           struct gb_origin_cutoff *cutoff);
/* A job's `run` that makes such a pause. The write needs a worker too, so none may wait for it. */
void gb_origin_purge_pause(struct gb_job *job);

#endif
