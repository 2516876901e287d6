/*
 * Charges for response headers. See origin_head_reservation.h.
 *
 * Problem: libcurl reports a header line only when it is complete, and collects up to 100 KiB until
 * then. That is more than the whole reservation of a transfer, and no option lowers it.
 *
 * Method: libcurl enlarges the line's buffer with our realloc, which notes the size. After each
 * read it calls the transfer's progress callback, which charges for that size.
 *
 * Invariants: Between two reads, the fill has reserved memory for its complete lines or for the
 * unfinished one, whichever needs more. The unused window of its reservation covers a short
 * unfinished line.
 */
#include "server/origin/origin_head_reservation.h"

#include <stdlib.h>
#include <string.h>

#include "server/origin/origin_internal.h"

/* Each byte exists several times: in libcurl, in a buffer that grows by doubling, and in the
 * metadata. */
#define HEAD_COPIES         6u
#define LINE_BYTES          96u /* libcurl's record of each line */
/* libcurl also keeps interim responses, redirects and trailers until the transfer ends. */
#define ALL_HEADS_MAX_BYTES (512 * GB_KIB)

/* The largest buffer that libcurl has grown for the transfer that this thread is running. */
static thread_local size_t grown_bytes;

/* Raises the memory for the fill's headers to `bytes`. Returns false if there is none. */
static bool cover(struct gb_origin_fill *fill, uint64_t bytes)
{
    const uint64_t more =
        bytes - gb_min(bytes, GB_ORIGIN_HEAD_RESERVATION_BYTES + fill->charge.headers);
    if (more > 0 && !gb_loop_take_or_borrow(fill->loop, more)) {
        fill->transfer.attempt.local_error = ENOMEM;
        return false;
    }
    fill->charge.headers += more;
    return true;
}

bool gb_origin_head_reservation_add_line(struct gb_origin_fill *fill, size_t len)
{
    fill->charge.header_bytes += len + LINE_BYTES / HEAD_COPIES;
    return fill->charge.header_bytes <= ALL_HEADS_MAX_BYTES &&
           cover(fill, HEAD_COPIES * fill->charge.header_bytes);
}

static void *grow_buffer(void *buffer, size_t bytes)
{
    grown_bytes = gb_max(grown_bytes, bytes);
    return realloc(buffer, bytes);
}

/* CURLOPT_XFERINFOFUNCTION. A result other than 0 ends the transfer. The reservation covers
 * libcurl's other growing buffers: the text of the request, and the body bytes of a paused
 * transfer. */
static int on_progress(void *arg, curl_off_t to_receive, curl_off_t received, curl_off_t to_send,
                       curl_off_t sent)
{
    struct gb_origin_fill *fill = ((struct gb_origin_handle *)arg)->fill;
    const size_t bytes = grown_bytes;
    (void)to_receive;
    (void)received;
    (void)to_send;
    (void)sent;
    grown_bytes = 0;
    return fill != NULL && !gb_origin_has_head(fill) && bytes > fill->charge.transfer &&
           !cover(fill, bytes);
}

void gb_origin_head_reservation_begin_step(void)
{
    grown_bytes = 0;
}

void gb_origin_head_reservation_attach(struct gb_origin_handle *handle)
{
    (void)curl_easy_setopt(handle->easy, CURLOPT_XFERINFOFUNCTION, on_progress);
    (void)curl_easy_setopt(handle->easy, CURLOPT_XFERINFODATA, handle);
    (void)curl_easy_setopt(handle->easy, CURLOPT_NOPROGRESS, 0L);
}

CURLcode gb_origin_head_reservation_init_curl(void)
{
    return curl_global_init_mem(CURL_GLOBAL_DEFAULT, malloc, free, grow_buffer, strdup, calloc);
}
