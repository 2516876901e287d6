/*
 * Messages in gRPC's encoding "gzip": one or more members as RFC 1952 defines them.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_GRPC_GZIP_H
#define GB_SERVER_GRPC_GZIP_H

#include <sys/types.h>

#include <goblin/goblin.h>

/* Returns the inflated length. It stops as soon as `room` is exceeded. Both lengths are below
 * 4 GiB. Errors: -EMSGSIZE, -EBADMSG (also for bytes after the last member), -ENOMEM. */
ssize_t gb_grpc_gzip_inflate(unsigned char *to, size_t room, struct goblin_slice packed);

#endif
