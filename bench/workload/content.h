/*
 * Supplies and verifies the values of a corpus's objects. The values are either generated
 * (payload.h) or read from real files. After each file read, the kernel is advised to drop the
 * pages, so that the page cache does not help an engine.
 *
 * The content is created once and inherited by the forked workers. Each thread accesses it through
 * a window of its own.
 */
#ifndef GB_BENCH_CONTENT_H
#define GB_BENCH_CONTENT_H

#include <stddef.h>
#include <stdint.h>

#include "bench/workload/corpus.h"
#include "bench/workload/payload.h"
#include "goblin/error.h"

struct gb_content {
    const struct gb_corpus *corpus;
    bool generated;
    struct gb_payload payload; /* used only if `generated` */
};

/* Initializes the content of `corpus`, which must outlive it. Returns 0 or an error of
 * gb_payload_init. */
int gb_content_init(struct gb_content *content, const struct gb_corpus *corpus,
                    struct goblin_error *error);
void gb_content_fini(struct gb_content *content);

/* The buffer or mapping in which one thread prepares values. Threads: one at a time. */
struct gb_content_window {
    const struct gb_content *content;
    struct gb_payload_window payload;
    unsigned char *buffer; /* holds bytes read from a file; NULL for generated values */
    size_t capacity;
};

/* Opens a window and touches every page that it can ever use. Any later growth of the process's
 * resident memory can therefore be attributed to the engine. Returns 0 or a negative errno. */
int gb_content_window_open(struct gb_content_window *window, const struct gb_content *content);
void gb_content_window_close(struct gb_content_window *window);

/* Returns bytes [offset, offset + len) of an object, valid until the next call on this window.
 * Returns NULL and sets errno if the file cannot be read, or if `len` exceeds 1 GiB or the size of
 * the payload pool (EFBIG). */
const void *gb_content_window_prepare(struct gb_content_window *window, uint64_t object,
                                      uint64_t offset, size_t len);

/* Returns true if `data` equals bytes [offset, offset + len) of the object. */
bool gb_content_window_verify(struct gb_content_window *window, uint64_t object, uint64_t offset,
                              const void *data, size_t len);

#endif
