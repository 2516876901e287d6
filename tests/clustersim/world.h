/* What the files of the simulator share; unit tests drive single machines through it too. */
#ifndef GB_CLUSTERSIM_WORLD_H
#define GB_CLUSTERSIM_WORLD_H

#include "backup/backup.h"
#include "base/rng.h"
#include "clustersim/clustersim.h"
#include "clustersim/history.h"
#include "clustersim/machine.h"
#include "clustersim/network.h"

#define WORLD_MACHINES     6u
#define WORLD_CLIENTS      8u
#define WORLD_KEYS         512u
#define WORLD_COUNTS       16384u
#define WORLD_COUNTER      GOBLIN_LITERAL("counter")
#define WORLD_INDEXES      65536u
#define WORLD_DAMAGED_KEYS 4u
#define WORLD_TERMS        4096u
#define WORLD_ELECTION_MS  100
#define WORLD_EPOCH_MS     INT64_C(1700000000000)

enum client_job {
    JOB_KEY,
    JOB_FENCE,
    JOB_TRANSFER,
    JOB_AUDIT,
    JOB_EXPIRING,
    JOB_ADMIN,
    JOB_LOCK, /* this and the rest are in timed.c */
    JOB_TOUCH,
    JOB_APPEND,
    JOB_LEASE,
    JOB_PEEK,
    JOB_COUNT,
    JOB_RENEW, /* takes the place of some touches */
};

struct client {
    struct gb_call call; /* first */
    struct machine *at;  /* NULL: no call is under way */
    bool answered;
    bool busy; /* with a job, perhaps between two tries */
    int64_t next_ms;
    int64_t began_ms; /* real time: of the job, and of the call */
    int64_t sent_ms;
    int64_t leader_ms;             /* cluster time when the job began, */
    uint64_t leader_term;          /* in this term; 0: unknown */
    uint64_t if_version;           /* of a HISTORY_REPLACE */
    uint64_t renewed[WORLD_LOCKS]; /* the versions of a JOB_RENEW */
    enum client_job job;
    unsigned key;
    struct history_op op;
    bool identified;
    bool must_fail; /* its call has a fragment with a false condition */
    bool in_doubt;  /* a try may have taken effect */
    uint64_t serial;
    uint64_t known_version;
    struct gb_kv_part part; /* of a long value; size 0: the job has none */
    size_t part_len;
    unsigned uploads; /* that the job has begun */
};

/* What timed.c knows. Times are real. */
struct timed {
    struct grant {
        uint32_t holder;
        uint64_t version;
        int64_t granted_ms;
        int64_t until_ms; /* at least */
    } locks[WORLD_LOCKS];
    struct lease {
        int64_t ttl_ms;
        uint64_t event; /* of its answer; 0: none yet */
        int64_t stored_ms;
        int64_t until_ms; /* at least */
        bool calm;
    } leases[WORLD_LEASES];
    unsigned lease_count;
    uint32_t counts_begun;
    uint32_t counted; /* at least */
    bool is_counted[WORLD_COUNTS];
};

struct backup {
    struct client client;
    struct gb_backup_page page;
    struct gb_outbuf bytes;
    uint32_t counted; /* when it began */
    bool whole;
};

/* The keys whose values were damaged on some replica, and how far their audit has come. */
struct damage {
    unsigned keys[WORLD_DAMAGED_KEYS];
    unsigned count;
    unsigned audited;
    unsigned machine; /* that is to read the next key */
    bool is_lost;     /* no replica has that key's value */
    struct client client;
};

enum clocks {
    CLOCKS_DRIFTING, /* monotonic clocks run at their own rates */
    CLOCKS_STEADY,   /* wall clocks are wrong, one by a day, and stay so */
    CLOCKS_STEPPING, /* that one steps */
};

struct world {
    struct clustersim_options options;
    struct clustersim_result *result;
    struct gb_rng rng;
    int64_t now_ms;
    int64_t idled_ms; /* that clocks have run besides */
    bool rough;
    bool calm;
    int64_t calm_since_ms;
    struct machine *spare; /* the one that the calm time disturbs */
    struct machine *dead;  /* the one that stays down after the rough time */
    struct machine *wrong; /* the one whose clock is far off */
    enum clocks clocks;
    bool wipes;
    bool cold;         /* no value stays in RAM, so reads meet outages and damage */
    int64_t read_us;   /* that a read of a disk counts for in a node's time slices */
    unsigned mistakes; /* nodes that were wiped or rolled back */
    bool upgrades;     /* the founders' directories are from release 0.2 */
    struct gb_snapshot birth;
    struct gb_node_options node; /* what all have in common */
    unsigned least_voters;
    bool changes_members;
    uint64_t next_id;
    struct machine machines[WORLD_MACHINES];

    struct packet *packets;
    struct link links[WORLD_MACHINES][WORLD_MACHINES];
    unsigned loss_permille;

    struct client clients[WORLD_CLIENTS];
    uint64_t events; /* orders the starts and ends of operations */
    uint32_t last_value;
    unsigned key;          /* the first of those in use */
    unsigned read_back;    /* keys, after the healing */
    int64_t last_write_ms; /* that succeeded */
    unsigned started[WORLD_KEYS];
    struct history histories[WORLD_KEYS];
    struct {
        uint32_t value;
        uint64_t version;
    } last_seen[WORLD_KEYS];
    struct timed timed;
    struct backup backup;
    struct damage damage;
    struct gb_call_scratch scratch;

    uint64_t leaders[WORLD_TERMS];
    uint64_t terms[WORLD_INDEXES];  /* of committed entries */
    uint64_t states[WORLD_INDEXES]; /* a hash of the state after each */
    struct gb_snapshot latest;      /* the furthest that any node has applied */
};

static inline uint64_t world_below(struct world *world, uint64_t bound)
{
    return gb_rng_below(&world->rng, bound);
}

static inline bool world_one_in(struct world *world, uint64_t count)
{
    return world_below(world, count) == 0;
}

static inline int64_t world_real_ms(const struct world *world)
{
    return world->now_ms + world->idled_ms;
}

static inline bool world_wants(const struct world *world, const struct machine *machine)
{
    return machine != world->dead &&
           (world->changes_members || machine->id <= world->latest.members.count);
}

/* Whether it must be ready once the cluster has healed. */
static inline bool world_serves(const struct world *world, const struct machine *machine)
{
    return machine != world->dead && !machine->barred &&
           gb_effect_find_member(&world->latest.members, machine->id) != NULL;
}

/* ---- world.c ------------------------------------------------------------------------------- */

/* A calm world whose first machines are the voters of a new cluster; none is started. */
struct world *world_create(const struct clustersim_options *options,
                           struct clustersim_result *result, unsigned voters);
void world_destroy(struct world *world);
/* Delivers what is due and gives every machine its turns, for one millisecond. */
void world_step(struct world *world);
struct machine *world_machine(struct world *world, uint64_t id);
[[gnu::format(printf, 2, 3)]] void world_fail(struct world *world, const char *format, ...);
[[gnu::format(printf, 2, 3)]] void world_trace(const struct world *world, const char *format, ...);
/* The one of the latest term; NULL: none. */
struct machine *world_leader(struct world *world);
/* What follows is the log of another cluster. */
void world_forget_log(struct world *world);

/* ---- client.c ------------------------------------------------------------------------------ */

void client_step(struct world *world, struct client *client);
/* Ends its job; a write under way counts as unknown. */
void client_give_up(struct world *world, struct client *client);

/* ---- ranges.c ------------------------------------------------------------------------------ */

struct ranges_draft {
    struct gb_kv_range range;
    char end[16];
};

/* Turns some reads into ranges. */
void ranges_draft(const struct client *client, struct gb_kv_request *request,
                  struct ranges_draft *draft);
/* Makes the answer to a range look like that to the read. */
void ranges_take_answer(struct world *world, const struct client *client,
                        struct gb_kv_response *answer);

/* ---- timed.c ------------------------------------------------------------------------------- */

struct goblin_slice timed_lock_key(unsigned lock);
void timed_draw(struct world *world, struct client *client);
/* Returns the number of operations. */
size_t timed_draft(const struct client *client, const struct world *world, struct gb_kv_op ops[3],
                   char key[16]);
void timed_take_answer(struct world *world, const struct client *client,
                       const struct gb_kv_result *results);

/* ---- outages.c, damage.c ------------------------------------------------------------------- */

/* A bit for each of one, several or all machines. */
unsigned outages_draw_machines(struct world *world);
/* As simdisk_outage. */
void outages_set(struct machine *machine, unsigned kinds, int error);
void outages_step(struct world *world);
/* The machine's process has ended. */
void outages_forget_writes(struct machine *machine);

struct damage_place {
    char path[64];
    uint64_t offset;
};

/* Seals the segment of the key's value, and finds its first byte on the disk. */
bool damage_locate(struct machine *machine, enum gb_node_store which, struct goblin_slice key,
                   struct damage_place *out);
/* Flips a stored bit of the value. False: the machine has no intact value of that key. */
bool damage_value(struct machine *machine, struct goblin_slice key);
void damage_draw(struct world *world);
bool damage_has_hit(const struct world *world, unsigned key);
/* One millisecond of the audit. True: it is complete. */
bool damage_audit(struct world *world);

/* ---- faults.c, calm.c, ending.c ------------------------------------------------------------ */

void faults_draw_world(struct world *world);
/* One millisecond of machines and clients. */
void faults_step(struct world *world);
void calm_run(struct world *world);
/* Asks for the backup's next page, if one is due. */
void ending_back_up(struct world *world, const struct machine *from);
/* The machine is down, in the middle of a copy. */
void ending_expect_refusal(struct machine *machine);
void ending_run(struct world *world);

#endif
