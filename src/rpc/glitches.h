/*
 * Raises nghttp2's limit on "glitches". From version 1.67 on, nghttp2 counts a DATA frame for a
 * closed stream as a glitch, and closes the connection after a thousand. Such frames are common
 * between well-behaved peers: they are the rest of a request that was refused, or of the response
 * to a call that has timed out.
 *
 * Threads: any.
 */
#ifndef GB_RPC_GLITCHES_H
#define GB_RPC_GLITCHES_H

#include <stdint.h>

struct nghttp2_option;

/* Raises the limit in `options`, if the nghttp2 that this process has loaded has such a limit. */
void gb_glitches_raise_limit(struct nghttp2_option *options);
/* Likewise sets the limit on RST_STREAM frames, which came with 1.57 and with backported fixes. */
void gb_glitches_limit_resets(struct nghttp2_option *options, uint64_t burst, uint64_t per_s);

#endif
