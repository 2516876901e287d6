/* Limits the rate of a transfer by sleeping. */
#ifndef GB_BACKUP_RATE_H
#define GB_BACKUP_RATE_H

#include <stdint.h>

/* Zero it before use, and set `bytes_s`. */
struct gb_rate {
    uint64_t bytes_s; /* bytes per second; 0: no limit */
    uint64_t due_ns;  /* when the bytes so far are allowed; 0 before the first call */
};

/* Sleeps until `bytes` more are allowed. Idle time earns credit for at most a tenth of a second. */
void gb_rate_wait(struct gb_rate *rate, uint64_t bytes);

#endif
