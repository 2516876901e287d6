/*
 * The state of a request's transfers to and from the store. The object layer works on it. It is
 * declared here because a request embeds it, which saves three allocations for each request.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_TRANSFER_H
#define GB_SERVER_HTTP_TRANSFER_H

#include "proto/http/http_range.h"
#include "server/backend/backend.h"
#include "server/backend/feed.h"
#include "server/origin/origin_keys.h"

#define GB_HTTP_ETAG_BYTES  208u   /* an origin may have long ones */
#define GB_HTTP_BLOCK_BYTES 65536u /* what a client that keeps up takes within hold_ms */
#define GB_HTTP_COPY_BYTES  4096u  /* what is not longer is copied rather than held */
#define GB_HTTP_AHEAD       3u     /* tail chunks of one body in the reader's buffers */
#define GB_HTTP_HELD_MAX    6u     /* chunks of one body in all */

struct gb_http_hot_slot;

/* A stretch of bytes that have come and have not gone. */
struct gb_http_chunk {
    const unsigned char *data;
    size_t len;
    uint64_t offset;
    uint64_t hold; /* of the reader's, if `copy` is NULL */
    unsigned char *copy;
    size_t charge;
};

/* The bytes of an object on their way out, one range after another. */
struct gb_http_body {
    struct goblin_slice key;      /* the request's, or a page's */
    struct gb_http_range *ranges; /* owned */
    size_t range_count;
    size_t range;     /* which one is being sent */
    uint64_t at;      /* next byte of it that the reader has to bring */
    uint64_t gone;    /* next byte of it that goes out */
    uint64_t version; /* of the object; another one ends the response */
    uint64_t size;
    uint64_t window; /* read per request, for a client that was slow; 0: all */
    bool multipart;
    char type[256]; /* of every part */
    char boundary[40];
    char text[512]; /* a part's head, or the end */
    size_t text_len;

    struct gb_http_chunk chunks[GB_HTTP_HELD_MAX]; /* a ring */
    size_t first;
    size_t count;
    struct goblin_request request;
    struct goblin_request *active; /* what brings bytes: this one, the look's, or none */
    struct goblin_pin *pin;        /* of the value, from its first chunk on */
    struct gb_waiter waiter;       /* in the request line */
    struct gb_deadline hold;
    uint64_t seen_gone; /* when `hold` was armed */
    int64_t seen_acked; /* when the client was last asked whether it keeps up */

    struct gb_http_hot_slot *hot; /* whose copy is being sent; NULL: none */
    int fault;
    unsigned tries;
    bool parking;   /* `active` was cancelled: it is to be read again later */
    bool waiting;   /* in the request line */
    bool rereading; /* `request` counts among the loop's reads for slow clients */
    bool from_disk;
    bool fixed; /* all of it is one chunk in RAM, which stays where it is until the end */
};

/* An object as it was found: what conditions are judged by and answers tell of. */
struct gb_http_object {
    struct goblin_info info;
    char etag[GB_HTTP_ETAG_BYTES];
    int64_t modified_ms; /* -1: unknown */
    unsigned char *meta; /* meta_len of info */
    int status;          /* 200, unless an origin said otherwise */
    struct gb_origin_record record;
    bool is_origins;
};

/* A look at an object without its bytes, or with its first ones. */
struct gb_http_look {
    struct goblin_request request;
    struct gb_waiter waiter;
    struct gb_http_object object;
    int result; /* once it is over: GOBLIN_OK, GOBLIN_MISS or a fault */
    bool begun;
    bool over;
    bool reading; /* the request is the reader's */
    bool body;    /* the body is to be had with it: its first chunk is the body's */
    bool from_disk;
};

enum gb_http_stream {
    GB_HTTP_STREAM_NONE, /* all that has come is gathered */
    GB_HTTP_STREAM_OPEN,
    GB_HTTP_STREAM_OVER, /* committed, failed, or given up */
};

/* The body of a PUT, and what becomes of it; of a DELETE, the change. */
struct gb_http_upload {
    struct goblin_put_options options;
    struct gb_change change;
    struct gb_origin_cutoff cutoff; /* of a DELETE */
    struct gb_stream stream;
    struct gb_feed feed;
    unsigned char *meta; /* owned; options.meta */
    uint64_t length;     /* announced, or GOBLIN_SIZE_UNKNOWN */
    uint64_t received;
    uint64_t discarded;
    uint64_t version; /* of what was stored */
    int result;       /* once it is decided */
    enum gb_http_stream state;
    bool prepared; /* the head was found good */
    bool judged;   /* and its conditions hold */
    bool ready;    /* the body may come */
    bool busy;     /* something of this is in use by the backend */
    bool decided;  /* what still comes is thrown away */
    bool opened;   /* the stream's begin has come back */
    bool committing;
    bool existed;
};

#endif
