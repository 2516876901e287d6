/* What a node knows of failing reads. It belongs to the node's thread. */
#ifndef GB_CLUSTER_OUTAGE_STATE_H
#define GB_CLUSTER_OUTAGE_STATE_H

#include <stdint.h>

struct gb_journal_outage {
    int error; /* 0: reads do not fail */
    int64_t since_ms;
    int64_t failed_ms;      /* the last one */
    uint64_t index;         /* of the entry that failed last, */
    int64_t index_since_ms; /* and since when it has, on a drive that can be read */
};

struct gb_data_outage {
    enum { GB_DATA_READABLE, GB_DATA_FAILING, GB_DATA_UNREADABLE } state; /* the last: for long */
    int64_t since_ms;
    int64_t checked_ms;
    uint64_t blocked_index; /* of the entry that could not be applied for it; 0: none */
    int64_t retry_at_ms;    /* of that entry */
};

#endif
