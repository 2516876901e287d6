/* The body of a PUT, gathered or streamed: see http_upload.c. */
#ifndef GB_SERVER_HTTP_UPLOAD_H
#define GB_SERVER_HTTP_UPLOAD_H

#include "server/backend/feed.h"
#include "server/origin/origin_keys.h"

struct gb_http_conn;
struct gb_http_input;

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

/* Prepares for what comes; may be repeated. The body must wait while upload.busy. */
void gb_http_upload_begin(struct gb_http_conn *conn);
/* Takes of what has come; leaves what must wait, and suspends. */
void gb_http_upload_take(struct gb_http_conn *conn, struct gb_http_input *input);
/* Whether it was refused, and the response should not wait for the rest of the body. */
bool gb_http_upload_is_hopeless(const struct gb_http_conn *conn);
/* Whether it was refused for lack of space, and freeing space would not help. */
bool gb_http_upload_can_never_fit(const struct gb_http_conn *conn);
/* All has come. True: it is stored, or has failed; false: it will resume the connection. */
bool gb_http_upload_finish(struct gb_http_conn *conn);
/* Changes the request's key, in upload.change: upload.busy until it is decided. */
void gb_http_upload_change(struct gb_http_conn *conn, enum gb_change_kind kind);
void gb_http_upload_clean(struct gb_http_conn *conn);

#endif
