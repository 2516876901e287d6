/* A range of bytes, such as a key or a value. It does not own them. */
#ifndef GOBLIN_SLICE_H
#define GOBLIN_SLICE_H

#include <stddef.h>

struct goblin_slice {
    const void *data;
    size_t len;
};

#endif
