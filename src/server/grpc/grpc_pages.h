/*
 * Admits the pages of prefix watches, a few at a time for each loop. grpc_pages.c describes the
 * method.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_GRPC_PAGES_H
#define GB_SERVER_GRPC_PAGES_H

#include <sys/queue.h>

#include "server/grpc/grpc_call.h"

#define GB_GRPC_PAGE_BYTES (256u << 10)

enum gb_grpc_page_queue { GB_GRPC_PAGES_FIRST, GB_GRPC_PAGES_LATER, GB_GRPC_PAGE_QUEUES };

/* A watch's request for its next page. Zero it, and set the first three fields. */
struct gb_grpc_page {
    struct gb_grpc_call *call;
    struct goblin_slice prefix;
    /* Starts to read a page of `bytes`. Returns false if it has not, as it must if `bytes` is 0 for
     * lack of memory. The request is then idle. */
    bool (*read)(struct gb_grpc_call *call, size_t bytes);

    enum { GB_GRPC_PAGE_IDLE, GB_GRPC_PAGE_QUEUED, GB_GRPC_PAGE_READING } state;
    enum gb_grpc_page_queue queue;
    TAILQ_ENTRY(gb_grpc_page) link;
    bool has_sent;    /* the watch sets it when it has sent a page */
    size_t min_bytes; /* what its first key is known to need */
    size_t reserved_bytes;
};

struct gb_grpc_pages {
    TAILQ_HEAD(gb_grpc_page_list, gb_grpc_page) queues[GB_GRPC_PAGE_QUEUES];
    unsigned reading[GB_GRPC_PAGE_QUEUES];
};

void gb_grpc_pages_init(struct gb_grpc_pages *pages);
/* Queues an idle request. */
void gb_grpc_pages_request(struct gb_grpc_page *page);
/* Starts the reads that may start. Call it after requests were queued or have ended. */
void gb_grpc_pages_admit(struct gb_grpc_call *call);
/* Makes the request idle after its read. Returns whether there is memory to send `bytes` now. If
 * not, the next request waits for as much. */
bool gb_grpc_pages_end(struct gb_grpc_page *page, size_t bytes);
/* Returns whether the pool, at its present size, has memory for a short page. Takes none. */
bool gb_grpc_pages_has_memory(const struct gb_grpc_page *page);
/* Removes the request from its queue, if it is in one. */
void gb_grpc_pages_cancel(struct gb_grpc_page *page);

#endif
