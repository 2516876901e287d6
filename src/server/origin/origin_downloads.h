/*
 * S3 downloads that may be in progress, so that --s3-ttl does not make one mix two versions.
 *
 * A download is a HEAD and many ranges, often without If-Match. If one part was served from a
 * stored grant and a later part gets another version, the client would join both without noticing.
 * So each version that a reader got in this way is noted for a minute, during which its ranges of
 * any other version are refused. Neither a refusal nor a new HEAD ends a note: a reader may run
 * several downloads, and their requests look alike. Only a reader that has read one range and
 * nothing else may read it again, since that replaces all that it has.
 *
 * A note does end when the reader has got as many bytes as its HEADs announced: all its downloads
 * are then complete. Ranges without a HEAD never add up to that.
 *
 * The table has a fixed size, and a new note displaces the oldest of its set.
 *
 * Threads: any; it has its own lock.
 */
#ifndef GB_SERVER_ORIGIN_DOWNLOADS_H
#define GB_SERVER_ORIGIN_DOWNLOADS_H

#include <pthread.h>

#include "server/origin/origin.h"

#define GB_ORIGIN_DOWNLOADS     1024u
#define GB_ORIGIN_DOWNLOAD_WAYS 8u
#define GB_ORIGIN_DOWNLOAD_ANY  UINT64_MAX

enum gb_origin_download_source {
    GB_ORIGIN_DOWNLOAD_ASKED,      /* the origin has just named the version */
    GB_ORIGIN_DOWNLOAD_REMEMBERED, /* only this can mix versions that the origin would not */
};

/* One request of a download; in a note, all requests for that version. */
struct gb_origin_download {
    uint64_t object; /* gb_origin_hash of its key */
    uint64_t reader; /* a hash too */
    uint64_t version;
    uint64_t first; /* of the range; GB_ORIGIN_DOWNLOAD_ANY for a HEAD or several ranges */
    int64_t at_ms;
    uint64_t announced; /* by a HEAD: the object's size */
    uint64_t delivered; /* bytes of the object */
    enum gb_origin_download_source source;
};

struct gb_origin_downloads {
    pthread_mutex_t lock;
    struct gb_origin_download notes[GB_ORIGIN_DOWNLOADS];
};

/* The request has been served. */
void gb_origin_downloads_note(struct gb_origin *origin, const struct gb_origin_download *part);

/* Whether the range may continue a download of another version. */
bool gb_origin_downloads_would_mix(struct gb_origin *origin, const struct gb_origin_download *part);

/* The object has been written through the cache. Its writer expects the new version at once. */
void gb_origin_downloads_forget(struct gb_origin *origin, struct goblin_slice key);

#endif
