/*
 * The keys under which an origin's responses are stored, and how they are purged.
 *
 *     KEY               the response or, if it has Vary, a *marker* that lists its variants
 *     KEY \n# ID        a variant; it is valid only while the marker lists it
 *     either, \n#h      that object's headers, if the object has the flag GB_ORIGIN_HEAD_APART
 *     KEY \n#g READER   with --s3: a grant (origin_grant.h)
 *     \n#p ID NUMBER    a page of the object whose record has this id (origin_paging.h)
 *
 * Headers are stored in a separate object when they do not fit the object's metadata, or when a 304
 * has updated them, so that the body need not be written again. The value of that second object has
 * the format of the metadata (origin_kept.h). Its own metadata is the store version of the first
 * object, which ties the two together.
 */
#ifndef GB_SERVER_ORIGIN_KEYS_H
#define GB_SERVER_ORIGIN_KEYS_H

#include "proto/cache/origin_kept.h"
#include "server/loop/work.h"
#include "server/origin/origin.h"

#define GB_ORIGIN_HEAD_APART   1u
#define GB_ORIGIN_SUFFIX_MAX   24u /* space needed after KEY for any suffix above */
#define GB_ORIGIN_PAGE_KEY_MAX 40u
#define GB_ORIGIN_VARY_MAX     3072u /* longest list of names in Vary, in bytes */
#define GB_ORIGIN_VARIANT_MAX  1024u

/* Identifies a variant: the SHA-256 of the request headers that Vary names. Its first bytes are the
 * variant's id. Under a marker of release 0.1 it is the text of those headers instead. */
struct gb_origin_variant {
    size_t len; /* 0: there is no variant */
    char bytes[GB_ORIGIN_VARIANT_MAX];
};

/* Computes the variant that a request with the headers `lines` selects, in the form of release 0.1
 * if `old` is set. Returns false if the variant cannot be determined. */
bool gb_origin_select_variant(struct gb_http_text vary, struct gb_http_text lines, bool old,
                              struct gb_origin_variant *out);

/* Returns an unseeded, non-cryptographic hash. Stored data depends on its values. */
uint64_t gb_origin_hash(struct goblin_slice key);

/* Computes a SHA-256 over the texts and their lengths. Returns false if out of memory. */
bool gb_origin_digest(const struct gb_http_text *texts, size_t count,
                      struct gb_origin_variant *out);

/* These functions append a suffix to a key of `len` bytes, and return the new length. */
size_t gb_origin_variant_key(unsigned char *key, size_t len, const void *id);
size_t gb_origin_old_variant_key(unsigned char *key, size_t len,
                                 const struct gb_origin_variant *variant);
size_t gb_origin_grant_key(unsigned char *key, size_t len, const void *reader);
size_t gb_origin_head_key(unsigned char *key, size_t len);

/* Writes the key of a page into `key`, and returns it. */
struct goblin_slice gb_origin_page_key(char key[GB_ORIGIN_PAGE_KEY_MAX],
                                       const struct gb_origin_record *record, uint64_t page);

/* Returns whether the key contains "\n#", as the keys of variants, headers, grants and pages do. */
bool gb_origin_is_internal_key(struct goblin_slice key);

/* Separates the fills that existed when a purge began from later ones, so that later fills cannot
 * keep the purge waiting. Zero it before the first attempt, and pass it unchanged to retries. */
struct gb_origin_cutoff {
    /* The entry number of the first fill that started after the purge. */
    uint64_t first_later;
};

struct gb_origin_purge {
    struct goblin_slice key; /* copied */
    uint64_t version;        /* delete only this store version; 0: any */
    /* The caller has stopped the fills, and deletes the key itself right after this call. */
    bool keeps_key;
    /* May be NULL. Called only if gb_origin_purge returns GB_PENDING. */
    void (*done)(void *arg, int result);
    void *arg;
};

/* Deletes a key with its variants and separate headers. If `version` is 0, running fills of the key
 * store nothing. Returns GOBLIN_OK, GOBLIN_MISS if the key was absent, an error, or GB_PENDING. */
int gb_origin_purge(struct gb_origin *origin, struct gb_loop *loop,
                    const struct gb_origin_purge *purge);

/* How a purge compares its key with those of fills. A *target* is a key without the scheme and host
 * that --preserve-host puts at its start. */
enum gb_origin_match {
    GB_ORIGIN_MATCH_KEY,
    GB_ORIGIN_MATCH_PREFIX,
    GB_ORIGIN_MATCH_TARGET,
    GB_ORIGIN_MATCH_TARGET_PREFIX,
};

/* Makes the fills that match `key` store nothing. Call it before deleting their keys. Returns false
 * if one of the fills is already writing (origin_claim.h); then call again after a pause.
 * Threads: any. */
bool gb_origin_purge_fills(struct gb_origin *origin, struct goblin_slice key,
                           enum gb_origin_match match, struct gb_origin_cutoff *cutoff);
/* Sleeps briefly; use it as a job's `run` for that pause. The fill's write needs a worker too, so a
 * worker must not block until the write has finished. */
void gb_origin_purge_pause(struct gb_job *job);

#endif
