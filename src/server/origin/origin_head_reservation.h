/*
 * Counts the memory for the headers of a response from the *origin*, the web server behind the
 * caching proxy. An origin may send very long headers, and many responses may arrive at once, so
 * that memory must come from the server's limited *pool* for network buffers.
 *
 * Each *transfer*, one request to the origin through libcurl, starts with a *reservation* from the
 * pool that covers ordinary headers. This module takes more as longer headers arrive, and fails the
 * transfer if the pool has none. Complete lines are reported to
 * gb_origin_head_reservation_add_line. But libcurl collects up to 100 KiB of an unfinished line
 * before it reports anything. So this module also gives libcurl a realloc that notes how large that
 * buffer grows, and charges for the size after each read.
 *
 * A *fill* is the proxy's state for one such fetch, and a *handle* wraps a libcurl easy handle.
 *
 * Threads: the event loop that runs the transfer.
 */
#ifndef GB_SERVER_ORIGIN_HEAD_RESERVATION_H
#define GB_SERVER_ORIGIN_HEAD_RESERVATION_H

#include "base/bits.h"
#include "server/origin/origin_loop.h"

/* The part of a transfer's reservation that is for the response's headers. It covers 2 KiB of them,
 * because each byte is counted six times: for its copies in libcurl, in a buffer that grows by
 * doubling, and in the stored metadata. */
#define GB_ORIGIN_HEAD_RESERVATION_BYTES (12 * GB_KIB)

/* Initializes libcurl with the realloc that notes sizes. Nothing in the process may have called
 * curl_global_init before, because libcurl would then keep its own allocator. */
CURLcode gb_origin_head_reservation_init_curl(void);
/* Installs the callback that charges for unfinished lines on a new handle. */
void gb_origin_head_reservation_attach(struct gb_origin_handle *handle);
/* Call each time before libcurl handles socket events. Forgets the size that was noted last, so
 * that it is not charged to the wrong transfer. */
void gb_origin_head_reservation_begin_step(void);
/* Reserves memory for a complete header line of `len` bytes. Returns false if the memory is
 * missing, or if the transfer's lines exceed 512 KiB in all, including those of redirects. */
bool gb_origin_head_reservation_add_line(struct gb_origin_fill *fill, size_t len);

#endif
