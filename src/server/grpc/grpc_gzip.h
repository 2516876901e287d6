/*
 * Decompresses messages in gRPC's "gzip" encoding, which consist of one or more gzip members (RFC
 * 1952).
 *
 * Threads: any.
 */
#ifndef GB_SERVER_GRPC_GZIP_H
#define GB_SERVER_GRPC_GZIP_H

#include <sys/types.h>

#include <goblin/goblin.h>

/*
 * Inflates `compressed` into `to`, and returns the inflated length. Stops as soon as the output
 * exceeds `capacity`. Both lengths must be below 4 GiB.
 *
 * Errors: -EMSGSIZE if the output does not fit; -EBADMSG for invalid input, including bytes after
 * the last member; -ENOMEM.
 */
ssize_t gb_grpc_gzip_inflate(unsigned char *to, size_t capacity, struct goblin_slice compressed);

#endif
