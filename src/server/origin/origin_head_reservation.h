/*
 * Charges the network pool for the headers of an origin's response, complete or not.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_HEAD_RESERVATION_H
#define GB_SERVER_ORIGIN_HEAD_RESERVATION_H

#include "base/bits.h"
#include "server/origin/origin_loop.h"

/* The part of a transfer's reservation that is for the response's headers. It covers 2 KiB of
 * them. */
#define GB_ORIGIN_HEAD_RESERVATION_BYTES (12 * GB_KIB)

/* Initializes libcurl. Nothing in the process may have called curl_global_init before. */
CURLcode gb_origin_head_reservation_init_curl(void);
/* Makes a new handle reserve memory for unfinished lines. Its transfer fails if the memory is
 * missing. */
void gb_origin_head_reservation_attach(struct gb_origin_handle *handle);
/* Call before libcurl handles events. */
void gb_origin_head_reservation_begin_step(void);
/* Reserves memory for a complete line. Returns false if the memory is missing, or the lines do not
 * end. */
bool gb_origin_head_reservation_add_line(struct gb_origin_fill *fill, size_t len);

#endif
