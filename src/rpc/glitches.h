/*
 * From 1.67 on, nghttp2 counts a DATA frame for a closed stream as a "glitch", and ends the
 * connection after a thousand. Between well-behaved peers such frames are common: they are the rest
 * of a request that was refused, or of a response to a call that has timed out.
 *
 * Threads: any.
 */
#ifndef GB_RPC_GLITCHES_H
#define GB_RPC_GLITCHES_H

struct nghttp2_option;

/* Raises the limit, if the nghttp2 that this process has loaded has one. */
void gb_glitches_allow(struct nghttp2_option *options);

#endif
