/*
 * Stores copies of values in memory files (memfd), for sendfile.
 *
 * sendfile takes less time from huge pages. So a file is rounded up to huge pages if that
 * memory is spare, and later copies fill the rest of it. A file is only appended to, because
 * sockets may still refer to the pages of a copy that has been dropped. It is closed with its last
 * copy. Its bytes and its descriptor are taken from the spare capacity of the limits.
 *
 * Threads: only the thread of the loop.
 */
#ifndef GB_SERVER_HTTP_COPIES_H
#define GB_SERVER_HTTP_COPIES_H

#include "server/loop/loop.h"

struct gb_http_copy_file {
    int fd;
    unsigned copies;
    size_t bytes; /* charged to the network budget */
    size_t used;
};

struct gb_http_copy {
    struct gb_http_copy_file *file; /* NULL: there is no copy */
    size_t offset;
};

/* The copies of one loop. It starts zeroed. */
struct gb_http_copies {
    struct gb_http_copy_file *open; /* the file that takes further copies, or NULL */
};

/* Copies the bytes. The result has no file if memory or descriptors are short. */
struct gb_http_copy gb_http_copies_add(struct gb_http_copies *copies, struct gb_loop *loop,
                                       struct goblin_slice value);
/* Drops the copy, if there is one, and clears *copy. */
void gb_http_copies_drop(struct gb_http_copies *copies, struct gb_loop *loop,
                         struct gb_http_copy *copy);

#endif
