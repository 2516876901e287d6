/* Holding a transfer to a rate. */
#ifndef GB_BACKUP_RATE_H
#define GB_BACKUP_RATE_H

#include <stdint.h>

/* Zero it and set `bytes_s`; 0 is no limit. */
struct gb_rate {
    uint64_t bytes_s;
    uint64_t due_ns;
};

/* Sleeps until `bytes` more are allowed. A pause earns credit for a tenth of a second at most. */
void gb_rate_wait(struct gb_rate *rate, uint64_t bytes);

#endif
