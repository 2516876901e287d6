/*
 * Logs why requests to the origin fail: at most one line for each reason every ten seconds.
 *
 * Threads: the fill's home loop. All loops share the counters, which guard no other data.
 */
#ifndef GB_SERVER_ORIGIN_REPORT_H
#define GB_SERVER_ORIGIN_REPORT_H

#include <stdatomic.h>
#include <stdint.h>

#include <curl/curl.h>

struct gb_origin_fill;

enum gb_origin_reason {
    GB_ORIGIN_REASON_REFUSED,
    GB_ORIGIN_REASON_UNREACHABLE,
    GB_ORIGIN_REASON_NAME,
    GB_ORIGIN_REASON_CERTIFICATE,
    GB_ORIGIN_REASON_TLS,
    GB_ORIGIN_REASON_TIMEOUT,
    GB_ORIGIN_REASON_DISCONNECTED,
    GB_ORIGIN_REASON_INVALID,
    GB_ORIGIN_REASON_STATUS, /* an error status for pages, which no client sees */
    GB_ORIGIN_REASONS,
};

struct gb_origin_reports {
    /* For each reason: the earliest time of the next line, and the failures since the last. */
    _Atomic int64_t next_ms[GB_ORIGIN_REASONS];
    _Atomic uint64_t unreported[GB_ORIGIN_REASONS];
};

/* How far a fill's request has got, and libcurl's error text if it failed. */
struct gb_origin_attempt {
    bool no_retry;   /* the request is unsafe, so it must not be sent twice */
    bool sent;       /* the request may have reached the origin */
    bool reusable;   /* a GET without a body that was not retried: its handle may be reused */
    int local_error; /* the errno of a failure that is not the origin's; 0: none */
    /* The response's socket, once libcurl has stopped polling it; otherwise CURL_SOCKET_BAD. */
    curl_socket_t socket;
    char error[CURL_ERROR_SIZE];
};

/* Counts a failure, and logs it if a line is due. Call it before the transfer is closed. */
void gb_origin_report(struct gb_origin_fill *fill, CURLcode code);

#endif
