/*
 * What clients saw of one key, and whether some order of their operations explains it. Values are
 * unique numbers; 0 is "absent".
 */
#ifndef GB_CLUSTERSIM_HISTORY_H
#define GB_CLUSTERSIM_HISTORY_H

#include <stdint.h>

#define HISTORY_OPS_MAX 62u
#define HISTORY_NEVER   UINT64_MAX

enum history_kind {
    HISTORY_READ,    /* saw `seen` */
    HISTORY_WRITE,   /* left `written`, which is 0 for a delete */
    HISTORY_SWAP,    /* both, atomically */
    HISTORY_CREATE,  /* a swap that writes only if the key is absent */
    HISTORY_REPLACE, /* a swap that writes only if the key has the version of `expected` */
};

struct history_op {
    enum history_kind kind;
    uint32_t written;
    uint32_t seen;
    uint64_t began;
    uint64_t ended; /* HISTORY_NEVER: it took effect at any later time, or never; `seen` is void */
    uint32_t expected;
};

struct history {
    struct history_op ops[HISTORY_OPS_MAX];
    unsigned count;
};

bool history_is_linearizable(const struct history *history);

#endif
