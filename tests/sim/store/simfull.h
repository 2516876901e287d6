/* The simulator's full stores, and its invariants on losses and limits. */
#ifndef GB_SIM_SIMFULL_H
#define GB_SIM_SIMFULL_H

#include <goblin/eviction.h>

#include "engine/util/steps.h"
#include "sim/store/simmodel.h"

#define SIMRUN_KEYS_MAX 2048u

struct simrun;

enum simfull_kind { SIMFULL_NOT, SIMFULL_OF_BYTES, SIMFULL_OF_KEYS };

/* See simfull.c. */
struct simfull {
    enum simfull_kind kind;
    /* Nothing fails or is damaged; there are only crashes. Every loss must then be explained. */
    bool healthy;
    bool reached;         /* it has evicted or refused since it was last cleared */
    unsigned next_key;    /* that fills it */
    unsigned short_lived; /* keys that have yet to be stored and to expire */
};

/* See simloss.c. */
struct simloss {
    struct simreport {
        uint32_t write; /* of the key's last object that was evicted since the open; 0: none */
        enum goblin_eviction_cause cause;
        bool unchecked;
    } reports[SIMRUN_KEYS_MAX];
    unsigned unchecked_count;
    const struct goblin *watched; /* the store that reports, also while it is being closed */
    unsigned reports_after_death;
    uint64_t progress_at_death;
    bool log_has_evicted; /* an eviction for memory has left its record in the log */
    struct simconditions {
        enum goblin_index index;
        uint64_t cuts;
    } last_open;
    struct simopening {
        bool checking;    /* what the open has found is being checked */
        bool interrupted; /* an earlier open has died, and taken its counters with it */
        uint64_t dropped; /* what the counters of this open still allow */
        uint64_t evicted;
    } opening;
};

/* See simlimits.c. */
struct simlimits {
    struct gb_steps start; /* of the call that is being measured */
    uint64_t ticks;        /* of background work that calls have done */
    uint64_t ticks_at_start;
    uint64_t leftovers_at_start; /* of cleared groups */
};

/* ---- simfull.c ----------------------------------------------------------------------------- */

/* Changes the drawn options and number of keys for a seed with SIMRUN_FULL. */
void simfull_init(struct simrun *run);
size_t simfull_name_len(const struct simrun *run, unsigned key);
uint64_t simfull_draw_size(struct simrun *run);
/* What the store may say about it. */
bool simfull_explain(const struct simrun *run, const char *line);
/* Stores objects until the store evicts or refuses one. */
bool simfull_fill(struct simrun *run);
/* In some lives, stores many times more keys than the memory holds, and lets them all expire. The
 * model does not know those keys. */
bool simfull_pass_short_lived(struct simrun *run);
bool simfull_is_short_lived(struct goblin_slice key);

/* ---- simloss.c ----------------------------------------------------------------------------- */

/* Whether the store lists the changes that it has not written. */
bool simloss_has_change_list(const struct simrun *run);
/* The store is open. Between the two calls, all keys are checked. The first fails if the store
 * reports damage that nothing has caused. */
bool simloss_begin_opening(struct simrun *run);
void simloss_end_opening(struct simrun *run);
/* The store is open, and has no reader yet. Fails the run if recovery has evicted without need. */
void simloss_check_recovery(struct simrun *run);

/* A change of the key has succeeded. With `nowait`, its protection from a kill may be deferred. */
void simloss_acknowledge(struct simrun *run, unsigned key, const struct simstate *state,
                         enum goblin_durability durability, bool nowait);
/* A change has returned an error, but may have been made. */
void simloss_note_failed_change(struct simrun *run, unsigned key, const struct simstate *state,
                                enum goblin_durability durability);
/* The key's current state is durable, unless the value is in RAM only. */
void simloss_note_residency(struct simrun *run, unsigned key);

/* If the key's current object has been reported as evicted, makes it absent in the model. */
bool simloss_apply_eviction(struct simrun *run, unsigned key);
/* The key is absent, which no change explains. Returns whether the documentation does. */
bool simloss_may_be_absent(const struct simrun *run, unsigned key, enum simcrash crash);
/* The same; if so, the key is absent in the model too. */
bool simloss_accept_absence(struct simrun *run, unsigned key, enum simcrash crash);
/* The key is absent after a crash. Fails if it was dropped, and no counter shows that. */
bool simloss_check_counted(struct simrun *run, unsigned key, enum simcrash crash);
/* After each operation: evicted objects are absent, and nothing is reported as damaged. */
bool simloss_check(struct simrun *run);

/* ---- simlimits.c --------------------------------------------------------------------------- */

/* The store has been opened. */
void simlimits_watch(struct simrun *run);
/* Around a call for one key. The second fails if the call has done too much work. */
void simlimits_begin_call(struct simrun *run);
bool simlimits_end_call(struct simrun *run, const char *what, uint64_t value_bytes);
/* A call was refused for memory. `grows`: it needed more for keys. Fails unless that is allowed. */
bool simlimits_may_lack_memory(struct simrun *run, const char *what, bool grows);
/* After each operation: the store is within its memory. */
bool simlimits_check(struct simrun *run);
/* Asks for more readers and for a loan, checks the limit, and returns them. */
bool simlimits_step(struct simrun *run);

#endif
