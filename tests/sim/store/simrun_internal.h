/* What simrun.c (lives and crashes), simdrives.c (which drives are there), simfaults.c (what else
 * the disk does), simcheck.c (looking) and simwork.c (operations) share. */
#ifndef GB_SIM_SIMRUN_INTERNAL_H
#define GB_SIM_SIMRUN_INTERNAL_H

#include <goblin/reader.h>
#include <goblin/writer.h>

#include "base/rng.h"
#include "engine/core/store.h"
#include "sim/disk/simdisk.h"
#include "sim/store/simerrors.h"
#include "sim/store/simfaults.h"
#include "sim/store/simfull.h"
#include "sim/store/simholds.h"
#include "sim/store/simmodel.h"
#include "sim/store/simrun.h"

#define SIMRUN_STREAMS    2u
#define SIMRUN_VALUE_MAX  (3u << 20)
#define SIMRUN_NAME_MAX   4096u
#define SIMRUN_DRIVES_MAX 3u
#define SIMRUN_BATCH_MAX  24u
#define SIMRUN_BATCHES    64u

#define SIMRUN_EXPIRY_MS_MAX 5000 /* the longest life of a new value that expires */

/* A value that is being streamed in. */
struct simstream {
    struct goblin_writer *writer; /* NULL: none */
    unsigned key;
    struct simstate state;
    uint64_t given;
    uint64_t failures; /* of the disk, other than reads, when it began */
    enum goblin_condition condition;
    enum goblin_durability durability;
    bool learns_options_late; /* the writer gets the state's attributes just before its commit */
};

/* A batch whose changes were, or may have been, made. */
struct simbatch {
    unsigned count;
    unsigned keys[SIMRUN_BATCH_MAX];
    uint32_t writes[SIMRUN_BATCH_MAX];
};

/* A drive's directory, and whether the store is given it or a name where nothing is. */
struct simdrive {
    char path[24];
    char nowhere[24];
    bool away;
    bool unmade;       /* its replacement's directory could not be created */
    bool behind;       /* an opening began since without what is, or was, there */
    unsigned replaced; /* times */
    unsigned rank;     /* among the drives of the last open; the first ones get the checkpoints */
};

/* What has been done to headers of segments before an opening. */
#define SIMRUN_WOUNDS_MAX 6u

struct simwound {
    char path[40];
    uint64_t offset;
    bool flipped; /* else unreadable */
};

struct simheaders {
    struct simwound wounds[SIMRUN_WOUNDS_MAX];
    unsigned count;
    bool both;        /* of one segment: it is lost */
    uint64_t crashes; /* power cuts and kills within calls, before */
};

struct simrun {
    uint64_t seed;
    bool packed;
    bool has_switched_index;
    bool trace;
    struct simrun_result *result;
    struct gb_rng rng;
    struct gb_io *disk;
    uint64_t cuts;   /* of power, that have been dealt with */
    uint64_t kills;  /* within calls, the same */
    uint64_t failed; /* operations of the disk, before this life */
    bool fails;      /* it is a disk that does */
    int64_t now_ms;
    struct goblin_options options;
    const char *dirs[SIMRUN_DRIVES_MAX];
    struct simdrive drives[SIMRUN_DRIVES_MAX];
    bool opened;      /* the store was, once at least */
    bool was_refused; /* a drive took no writes for a while in the life that ended last */
    bool losing;      /* a drive has been taken away or come back, or a segment has been lost,
                           since the store was last open */
    struct simheaders headers;
    struct simfaults faults;
    struct simoutage outage;
    struct simdamage damage;
    struct simspace space;
    struct simfull full;
    struct simloss loss;
    struct simlimits limits;
    bool killed;        /* what is left of the process may complain while it is taken apart */
    uint64_t reclaimed; /* in this life: segments */
    uint64_t evicted;   /* and objects */
    uint64_t kept_in_ram;
    uint64_t written_later;
    uint64_t returned; /* in this life: drives that had been retired */
    uint64_t rescued;  /* streams */

    struct goblin *store;
    struct goblin_reader *reader;
    struct simstream streams[SIMRUN_STREAMS];
    struct simpin pins[SIMRUN_PINS];
    bool has_groups; /* two thirds of the keys are in groups 1 and 2 */
    unsigned life_steps;
    bool is_ending;   /* the life takes no further step */
    bool is_in_chain; /* more values expire or are streamed, and batches delete more */
    enum goblin_durability forced_durability; /* GOBLIN_DURABILITY_DEFAULT: it is drawn */
    bool has_adopted_directory; /* the last open took an empty directory for a lost drive */
    bool batching;
    bool ordering; /* SIMRUN_ORDERED */
    bool clearing; /* SIMRUN_CLEARS */
    bool churning; /* values are large, so that garbage has to be collected */
    struct simbatch batches[SIMRUN_BATCHES]; /* the last ones, in a ring */
    unsigned batch_count;

    unsigned key_count;
    struct simkey keys[SIMRUN_KEYS_MAX];
    uint32_t next_write;
    unsigned char *value;
    struct goblin_buffer loaded;
    struct goblin_buffer meta;
};

/* Never draw in two arguments of one call. GCC and Clang evaluate arguments in different orders, so
 * a seed would give another run under the sanitizers. */
static inline uint64_t simrun_below(struct simrun *run, uint64_t bound)
{
    return gb_rng_below(&run->rng, bound);
}

static inline bool simrun_chance(struct simrun *run, unsigned percent)
{
    return gb_rng_below(&run->rng, 100) < percent;
}

/* The seeds of the patterns that an object's value and metadata are; by its flags. */
static inline uint64_t simrun_value_seed(unsigned key, uint32_t flags)
{
    return (uint64_t)key << 32 | (flags & SIMSTATE_WRITE);
}

static inline uint64_t simrun_meta_seed(unsigned key, uint32_t flags)
{
    return simrun_value_seed(key, flags) | UINT64_C(1) << 63;
}

/* Notes the first broken promise; always false. */
bool simrun_fail(struct simrun *run, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool simrun_failed(const struct simrun *run);
void simrun_trace(const struct simrun *run, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* The name of a key; lives until the next call. */
struct goblin_slice simrun_name(struct simrun *run, unsigned key);
/* The key with this name; key_count if there is none. */
unsigned simrun_key(struct simrun *run, struct goblin_slice name);

static inline unsigned simrun_group(const struct simrun *run, unsigned key)
{
    return run->has_groups ? key % 3 : 0;
}

/* The power has been cut, or the process killed, since the store was opened. */
bool simrun_dark(struct simrun *run);
/* Checks what must hold after each operation. */
bool simrun_check_step(struct simrun *run);
/* Operations of the disk that have failed in this life. */
uint64_t simrun_failures(struct simrun *run);

/* ---- simoptions.c -------------------------------------------------------------------------- */

/* Completes the options, once the mode has been drawn. */
void simoptions_draw(struct simrun *run);
/* The store has been opened. May cut its small write blocks as early as real ones are. */
void simoptions_shrink_cut(struct simrun *run);

/* ---- simdrives.c --------------------------------------------------------------------------- */

void simdrives_init(struct simrun *run, unsigned count);
/* Whether an outage has kept a drive from recording a strayed lane until now (ADR 8). */
bool simdrives_cannot_record(const struct simrun *run);
/* Perhaps takes a drive away, brings it back as it was, or puts an empty directory in its place. */
void simdrives_draw(struct simrun *run, enum simcrash crash);
/* The store is being opened, or open, with the drives that are there. */
void simdrives_note(struct simrun *run, bool open);
/* What the store may say about it. */
bool simdrives_explain(const char *line);
/* Notes a drive on which the close could not write its checkpoint. */
void simdrives_hear(struct simrun *run, const char *line);

/* ---- simheaders.c -------------------------------------------------------------------------- */

/* Perhaps damages headers of segments, or makes them unreadable, before the store is opened. */
void simheaders_draw(struct simrun *run);
/* The store was refused for it, as it should be: makes it undone. False: it was not. */
bool simheaders_refused(struct simrun *run, int rc, const char *text);
/* The store is open: what had to be mended has been. */
bool simheaders_opened(struct simrun *run);
/* What the store may say about it. */
bool simheaders_explain(const struct simrun *run, const char *line);

/* ---- simcheck.c ---------------------------------------------------------------------------- */

/* Reads every key and holds what is there against the model. */
bool simcheck_all(struct simrun *run, enum simcrash crash);
/* The same for one key, by its info alone or with every byte. */
bool simcheck_info(struct simrun *run, unsigned key);
bool simcheck_bytes(struct simrun *run, unsigned key, enum simcrash crash);
bool simcheck_range(struct simrun *run, unsigned key);
bool simcheck_iteration(struct simrun *run);
/* A scan of all values. */
bool simcheck_scan(struct simrun *run);
/* Nothing was found bad that nobody has spoiled. */
bool simcheck_counters(struct simrun *run);

/* ---- simwork.c ----------------------------------------------------------------------------- */

/* One random operation. False: a promise was broken. */
bool simwork_step(struct simrun *run);
void simwork_drop_streams(struct simrun *run);
/* One random put of this key. */
bool simwork_put(struct simrun *run, unsigned key);
/* One random stream to this key, from its start to its commit. Calls `midway` once the stream has
 * reserved its first extent. */
bool simwork_stream(struct simrun *run, unsigned key, void (*midway)(struct simrun *run));
/* One random change of this key, of any kind but a batch. */
bool simwork_change(struct simrun *run, unsigned key);
/* One random metadata update of this key. */
bool simwork_amend(struct simrun *run, unsigned key);
/* Overwrites keys with large values. */
bool simwork_churn(struct simrun *run, unsigned puts);

/* For whoever else draws operations. */
struct simstate simwork_draw_state(struct simrun *run);
enum goblin_durability simwork_draw_durability(struct simrun *run);
/* Condition and version that sometimes hold and sometimes do not. */
/* Perhaps adds GOBLIN_IN_ORDER to a condition. */
enum goblin_condition simwork_draw_order(struct simrun *run, enum goblin_condition condition);
void simwork_draw_condition(struct simrun *run, unsigned key, struct goblin_put_options *options);
enum goblin_durability simwork_promised(const struct simrun *run, enum goblin_durability asked);
int simwork_expected(const struct simrun *run, unsigned key, enum goblin_condition condition,
                     uint64_t if_version);
/* Faults that a store which is full, poor or thrifty may give; the operation then did nothing. */
bool simwork_may_refuse(struct simrun *run, int rc);
/* An operation failed because the disk did, but goes on: it has taken place or not. */
bool simwork_doubt(struct simrun *run, unsigned key, const struct simstate *state,
                   enum goblin_durability durability);

/* ---- simwhole.c: each makes one call, and checks its result --------------------------------- */

bool simwhole_sync(struct simrun *run);
bool simwhole_flush(struct simrun *run);
bool simwhole_list_changes(struct simrun *run);
bool simwhole_checkpoint(struct simrun *run);
bool simwhole_clear(struct simrun *run);
bool simwhole_clear_group(struct simrun *run, unsigned group);

/* ---- simcollect.c -------------------------------------------------------------------------- */

bool simcollect_step(struct simrun *run);
/* Returns whether the cleaner might collect a segment now. */
bool simcollect_is_allowed(struct simrun *run);
void simcollect_segment(struct simrun *run, struct gb_segment *segment);

/* ---- simchain.c ---------------------------------------------------------------------------- */

bool simchain_step(struct simrun *run, unsigned key);

/* ---- simbatch.c ---------------------------------------------------------------------------- */

/* One random batch, whose first change is of this key. */
bool simbatch_step(struct simrun *run, unsigned key);
/* None of them is there by half, after the store has been opened. */
bool simbatch_check(struct simrun *run, enum simcrash crash);

#endif
