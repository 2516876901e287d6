/* The state of journal_outage.c and data_outage.c. Only the node's thread uses it. */
#ifndef GB_CLUSTER_OUTAGE_STATE_H
#define GB_CLUSTER_OUTAGE_STATE_H

#include <stdint.h>

struct gb_journal_outage {
    int error; /* the last error; 0: there is no outage */
    int64_t since_ms;
    int64_t failed_ms;      /* the time of the last failure */
    uint64_t index;         /* the entry whose read failed last; 0: none */
    int64_t index_since_ms; /* since when that entry has failed while the drive was readable */
};

struct gb_data_outage {
    /* GB_DATA_FAILING becomes GB_DATA_UNREADABLE after an election timeout. */
    enum { GB_DATA_READABLE, GB_DATA_FAILING, GB_DATA_UNREADABLE } state;
    int64_t since_ms;
    int64_t checked_ms;
    uint64_t blocked_index; /* the last entry that an outage kept from being applied; 0: none */
    int64_t retry_at_ms;    /* when to apply that entry again */
};

#endif
