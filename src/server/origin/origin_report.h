/*
 * Why the origin failed, for the log: a line per reason every ten seconds at most.
 *
 * Threads: the fill's home loop. The counts are shared by all loops, and order nothing.
 */
#ifndef GB_SERVER_ORIGIN_REPORT_H
#define GB_SERVER_ORIGIN_REPORT_H

#include <stdatomic.h>
#include <stdbool.h>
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
    GB_ORIGIN_REASON_STATUS, /* of a page, which no client gets to see */
    GB_ORIGIN_REASONS,
};

struct gb_origin_reports {
    _Atomic int64_t next_ms[GB_ORIGIN_REASONS];
    _Atomic uint64_t unreported[GB_ORIGIN_REASONS];
};

/* How a fill's request has fared. */
struct gb_origin_attempt {
    bool once;            /* it may not be repeated */
    bool sent;            /* it may have reached the origin */
    bool plain;           /* a GET without a body, tried once so far: another can have its handle */
    curl_socket_t socket; /* of the response, once libcurl has given it up; or CURL_SOCKET_BAD */
    char error[CURL_ERROR_SIZE];
};

/* Before the transfer is closed. */
void gb_origin_report(struct gb_origin_fill *fill, CURLcode code);

#endif
