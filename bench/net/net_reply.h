/*
 * An incremental parser of server replies: to get and set in memcached's text and binary protocols,
 * to GET and SET in Redis, and to GET and PUT in HTTP/1.1. It accepts input in pieces of any size
 * and produces events. It does no I/O and allocates nothing; value bytes are returned as pointers
 * into the input.
 *
 *     do {
 *         used = gb_net_reply_next(&reply, data, len, &event);
 *         data += used, len -= used;
 *         ... event ...
 *     } while (event.kind != GB_NET_MORE && event.kind != GB_NET_BAD);
 *
 * Threads: a parser belongs to one thread.
 */
#ifndef GB_BENCH_NET_REPLY_H
#define GB_BENCH_NET_REPLY_H

#include <stddef.h>
#include <stdint.h>

enum gb_net_protocol {
    GB_NET_MEMCACHE,
    GB_NET_HTTP,
    GB_NET_BINARY, /* memcached's binary protocol; one key per get */
    GB_NET_REDIS,  /* RESP2; one key per get */
};

/* The kinds of events. Each comment lists the fields of struct gb_net_event that are set. */
enum gb_net_event_kind {
    GB_NET_MORE,  /* all input is consumed, and more is needed */
    GB_NET_VALUE, /* a value begins: bytes, and key in memcached's text protocol */
    GB_NET_BODY,  /* the next piece of the value: data, len (not 0) */
    GB_NET_REPLY, /* the reply is complete: status, closes */
    GB_NET_BAD,   /* a protocol violation; the connection is no longer usable */
};

enum gb_net_status {
    GB_NET_DONE,    /* END, STORED, an HTTP status below 400 */
    GB_NET_MISSING, /* 404; memcached's text protocol reports a miss as END without a value */
    GB_NET_REFUSED, /* SERVER_ERROR, NOT_STORED, 5xx, 413: the server failed or declined */
    GB_NET_ERROR,   /* ERROR, CLIENT_ERROR, other 4xx: the request was invalid */
};

#define GB_NET_BYTES_UNKNOWN UINT64_MAX /* the size of a chunked value */

struct gb_net_event {
    enum gb_net_event_kind kind;
    enum gb_net_status status;
    bool closes;     /* the server will close the connection */
    uint64_t bytes;  /* the size of the value */
    const char *key; /* valid until the next call; not NUL-terminated */
    size_t key_len;
    const unsigned char *data;
    size_t len;
};

enum { GB_NET_LINE_MAX = 8192 };

struct gb_net_reply {
    enum gb_net_protocol protocol;
    int state;
    uint64_t left; /* bytes remaining in the body or chunk */
    int code;      /* the HTTP status, or the equivalent of a binary reply's status */
    bool is_chunked;
    bool is_value; /* the body is a value, not an error text */
    bool closes;
    size_t line_len; /* bytes in `line`, which collects a split line or a binary header */
    char line[GB_NET_LINE_MAX];
};

void gb_net_reply_init(struct gb_net_reply *reply, enum gb_net_protocol protocol);

/* Parses input up to the next event, stores the event, and returns the number of bytes consumed. */
size_t gb_net_reply_next(struct gb_net_reply *reply, const unsigned char *data, size_t len,
                         struct gb_net_event *event);

#endif
