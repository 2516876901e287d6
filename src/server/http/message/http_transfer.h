/*
 * The state of a request's transfers to and from the store: the lookup of an object, the body of a
 * GET, and the upload of a PUT. The object layer implements them (http_lookup.c, http_body.c and
 * http_upload.c). They are declared in this layer because struct gb_http_request embeds them, which
 * saves three allocations per request.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_TRANSFER_H
#define GB_SERVER_HTTP_TRANSFER_H

#include "proto/http/http_range.h"
#include "server/backend/backend.h"
#include "server/backend/feed.h"
#include "server/conn/conn_download.h"
#include "server/origin/origin_keys.h"

#define GB_HTTP_ETAG_BYTES 208u  /* an origin's entity tags may be long */
#define GB_HTTP_COPY_BYTES 4096u /* data up to this size is copied rather than held */
/* Chunks of one body that may wait to be sent: the read-ahead, and some that do not count in it. */
#define GB_HTTP_HELD_MAX   (GOBLIN_AHEAD_MAX + 4u)

struct gb_http_conn;
struct gb_http_hot_slot;

/* A piece of a value that has been read but not yet sent. Its bytes are either held in the reader's
 * memory or copied. */
struct gb_http_chunk {
    const unsigned char *data;
    size_t len;
    uint64_t hold; /* the handle for goblin_release, if `copy` is NULL */
    unsigned char *copy;
    uint32_t charge; /* the bytes that `copy` takes from the network budget */
    enum gb_download_place place;
};

/* A stored value that holds the bytes of a body's object from `start` to `end`. It is the whole
 * object, or one of its pages. */
struct gb_http_source {
    struct goblin_slice key;
    uint64_t version; /* reading any other version is an error */
    uint64_t start;
    uint64_t end;
    bool counted; /* the request has already counted a get of this key */
};

/* Finds the stored page with the object's byte at `offset`. Returns false, and leaves `source`
 * unchanged, if there is none. */
typedef bool (*gb_http_locate_fn)(struct gb_http_conn *conn, uint64_t offset,
                                  struct gb_http_source *source);

#define GB_HTTP_NO_PAGE 1 /* the error of a body whose `locate` has returned false */

/* Whether a whole body is one resident chunk. */
enum gb_http_residence {
    GB_HTTP_IN_PARTS,
    GB_HTTP_WHOLE,
    /* It also has no pin, and so is held until it has been sent, even for a slow client. Counted in
     * gb_http.kept_bodies. */
    GB_HTTP_WHOLE_KEPT,
};

/* A response body that is read from the store and sent, one range after another. */
struct gb_http_body {
    struct gb_http_source source; /* of the latest read */
    gb_http_locate_fn locate;     /* NULL: `source` is the whole object */
    struct gb_http_range *ranges; /* owned */
    size_t range_count;
    size_t range;         /* index of the range that is being sent */
    uint64_t read_offset; /* offset in the object of the next byte to read */
    uint64_t send_offset; /* offset in the object of the next byte to send */
    uint64_t counted_end; /* the sources up to this offset have each counted as a get */
    uint64_t size;
    bool multipart; /* there are several ranges, which are sent as multipart/byteranges */
    char type[256]; /* the Content-Type of every part */
    char boundary[40];
    char text[512]; /* the unsent header of a part, or the closing boundary */
    size_t text_len;

    /* A ring buffer of `count` chunks, from `first`. */
    struct gb_http_chunk chunks[GB_HTTP_HELD_MAX];
    size_t first;
    size_t count;
    struct goblin_request request;
    struct goblin_request *active; /* the pending read: `request`, lookup.request or NULL */
    struct goblin_pin *pin;  /* keeps `source` readable, from its first chunk on; may be NULL */
    struct gb_waiter waiter; /* for the loop's reader_queue or reread_queue */

    struct gb_http_hot_slot *hot; /* the memory file that is being sent; NULL: none */
    /* The error that ended reading, or 0. -ESTALE: the object changed or vanished. It can also
     * be GB_HTTP_NO_PAGE. */
    int error;
    unsigned restarts; /* how often a GET has started over after -ESTALE */
    /* `active` was stopped on purpose: ignore its result, and read the rest later. */
    bool cancelled;
    bool waiting;   /* `waiter` is queued */
    bool rereading; /* `request` counts against the limit of gb_loop_begin_reread */
    bool from_disk;
    enum gb_http_residence residence;
};

/* The description of an object, from which preconditions are evaluated and response headers
 * built. */
struct gb_http_object {
    struct goblin_info info;
    char etag[GB_HTTP_ETAG_BYTES];
    int64_t modified_ms; /* -1: unknown */
    unsigned char *meta; /* an owned copy of the metadata, of info.meta_len bytes */
    /* What `meta` says of a response from an origin. Any other object has the status 200, and no
     * record. */
    struct gb_origin_kept kept;
};

/* A lookup of the request's key: a read of the object's metadata, and optionally of its value. */
struct gb_http_lookup {
    struct goblin_request request;
    struct gb_waiter waiter;
    struct gb_http_object object;
    int result; /* valid when `done`: GOBLIN_OK, GOBLIN_MISS or an error */
    bool begun;
    bool done;
    bool reading;   /* `request` is pending in the reader; this may outlast `done` */
    bool with_body; /* the same read also delivers the value to gb_http_body */
    bool from_disk;
};

/* The state of an upload's stream into the store. */
enum gb_http_stream {
    GB_HTTP_STREAM_NONE, /* no stream so far: all received bytes are in one buffer */
    GB_HTTP_STREAM_OPEN,
    GB_HTTP_STREAM_FINISHED, /* committed, failed or aborted */
};

/* The state of a PUT, from its headers to its result. A DELETE uses it too, without a body. */
struct gb_http_upload {
    struct goblin_put_options options;
    struct gb_change change;
    struct gb_origin_cutoff cutoff; /* for a DELETE, which purges the fills of its key */
    struct gb_stream stream;
    struct gb_feed feed;
    unsigned char *meta; /* owned; options.meta points here */
    uint64_t length;     /* the Content-Length, or GOBLIN_SIZE_UNKNOWN */
    /* Body bytes that were buffered, and those that were dropped after a failure. */
    uint64_t received;
    uint64_t discarded;
    uint64_t version; /* the version of the stored object */
    int result;       /* valid when `has_result` */
    enum gb_http_stream state;
    bool prepared;           /* the headers have been parsed */
    bool conditions_checked; /* the preconditions have been evaluated */
    bool ready;              /* the body may be received */
    bool busy;               /* a backend operation is pending, and uses this struct */
    bool has_result;         /* the outcome is known; any further body bytes are discarded */
    bool opened;             /* gb_backend_stream_begin has completed */
    bool committing;
    bool existed; /* the key existed just before the write, so the status is 204 rather than 201 */
};

#endif
