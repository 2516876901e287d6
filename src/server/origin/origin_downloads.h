/*
 * Tracks S3 downloads that may be in progress, so that --s3-ttl does not make one mix two versions.
 *
 * Problem: A download is a HEAD and many range requests, often without If-Match. If one part was
 * served under a stored grant and a later part gets another version, the client joins both without
 * noticing.
 *
 * Method: The table has an entry for each version that a reader has received. For a minute after a
 * part was served under a stored grant, that reader's ranges of any other version are refused. The
 * exception is a reader that has read only one range: it may read the same range again, since that
 * replaces all that it has. The table has a fixed size and is set-associative; a new entry
 * displaces the oldest of its set.
 *
 * Invariants: Neither a refusal nor a new HEAD ends an entry, because a reader may run several
 * downloads whose requests look alike. An entry does end when the reader has received as many bytes
 * as its HEADs announced, since all its downloads are then complete. Ranges without a HEAD never
 * count as complete.
 *
 * Threads: any; the table has its own lock.
 */
#ifndef GB_SERVER_ORIGIN_DOWNLOADS_H
#define GB_SERVER_ORIGIN_DOWNLOADS_H

#include <pthread.h>

#include "server/origin/origin.h"

#define GB_ORIGIN_DOWNLOADS     1024u
#define GB_ORIGIN_DOWNLOAD_WAYS 8u
#define GB_ORIGIN_DOWNLOAD_ANY  UINT64_MAX

enum gb_origin_download_source {
    GB_ORIGIN_DOWNLOAD_FROM_ORIGIN, /* the origin has just confirmed the version */
    GB_ORIGIN_DOWNLOAD_FROM_STORE,  /* a stored grant; only this adds a risk of mixing */
};

/* One request of a download or, as a table entry, the total of a reader's requests for a
 * version. */
struct gb_origin_download {
    uint64_t object; /* gb_origin_hash of the object's key */
    uint64_t reader; /* a hash that identifies the client */
    uint64_t version;
    uint64_t first; /* the range's start; GB_ORIGIN_DOWNLOAD_ANY: a HEAD, or several ranges */
    int64_t at_ms;
    uint64_t announced; /* the object's size, for a HEAD */
    uint64_t delivered; /* bytes of the object that were sent */
    enum gb_origin_download_source source;
};

struct gb_origin_downloads {
    pthread_mutex_t lock;
    struct gb_origin_download entries[GB_ORIGIN_DOWNLOADS];
};

/* Records a request that has been served. */
void gb_origin_downloads_add(struct gb_origin *origin, const struct gb_origin_download *part);

/* Returns whether the range request may continue a download of another version. */
bool gb_origin_downloads_would_mix(struct gb_origin *origin, const struct gb_origin_download *part);

/* Drops the entries of an object that was written through the cache, because the writer expects to
 * read the new version at once. */
void gb_origin_downloads_forget(struct gb_origin *origin, struct goblin_slice key);

#endif
