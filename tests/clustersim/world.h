/* What the files of the simulator share; unit tests drive single machines through it too. */
#ifndef GB_CLUSTERSIM_WORLD_H
#define GB_CLUSTERSIM_WORLD_H

#include "base/rng.h"
#include "cluster/node_internal.h"
#include "clustersim/clustersim.h"
#include "clustersim/history.h"
#include "sim/simdisk.h"

#define WORLD_MACHINES    6u
#define WORLD_CLIENTS     8u
#define WORLD_KEYS        512u
#define WORLD_INDEXES     65536u
#define WORLD_TERMS       4096u
#define WORLD_ELECTION_MS 100
#define WORLD_EPOCH_MS    INT64_C(1700000000000)

struct machine {
    struct world *world;
    uint64_t id;
    struct gb_io *disk;
    struct goblin *stores[2]; /* by enum gb_node_store */
    struct gb_node *node;     /* NULL: down */
    struct gb_view view;
    bool ended;  /* by itself */
    bool doomed; /* its disk is to fail */
    bool hurt;   /* its data was damaged, and it has not had a repair or a copy since */
    bool member; /* at some time */
    bool has_events;
    int64_t up_at_ms; /* of one that is down or paused */
    int64_t turned_ms;
    int64_t rate_percent; /* of its monotonic clock */
    int64_t wall_ahead_ms;
    struct {
        int64_t sync_at_ms; /* 0: none is due */
        int64_t tell_at_ms;
        int result;
    } syncs[2];
    uint64_t repairs; /* of this process, that have been counted */
    uint64_t checked; /* committed entries up to here were compared with the others' */
};

struct packet {
    struct packet *next;
    int64_t at_ms;
    uint64_t from;
    uint64_t to;
    size_t len;
    unsigned char bytes[];
};

enum client_job { JOB_KEY, JOB_FENCE, JOB_TRANSFER, JOB_AUDIT, JOB_EXPIRING, JOB_ADMIN };

struct client {
    struct gb_call call; /* first */
    struct machine *at;  /* NULL: no call is under way */
    bool answered;
    bool busy; /* with a job, perhaps between two tries */
    int64_t next_ms;
    enum client_job job;
    unsigned key;
    struct history_op op;
    bool identified;
    bool in_doubt; /* a try may have taken effect */
    uint64_t serial;
    uint64_t known_version;
    struct gb_call_part part; /* of a long value; size 0: the job has none */
    size_t part_len;
    unsigned uploads; /* that the job has begun */
};

struct world {
    struct clustersim_options options;
    struct clustersim_result *result;
    struct gb_rng rng;
    int64_t now_ms;
    bool rough;
    struct gb_node_options node; /* what all have in common */
    unsigned least_voters;
    bool changes_members;
    uint64_t next_id;
    struct machine machines[WORLD_MACHINES];

    struct packet *packets;
    bool cut[WORLD_MACHINES][WORLD_MACHINES];
    unsigned loss_permille;

    struct client clients[WORLD_CLIENTS];
    uint64_t events; /* orders the starts and ends of operations */
    uint32_t last_value;
    unsigned key;          /* the first of those in use */
    unsigned read_back;    /* keys, after the healing */
    int64_t last_write_ms; /* that succeeded */
    unsigned started[WORLD_KEYS];
    struct history histories[WORLD_KEYS];
    struct gb_call_scratch scratch;

    uint64_t leaders[WORLD_TERMS];
    uint64_t terms[WORLD_INDEXES];  /* of committed entries */
    uint64_t states[WORLD_INDEXES]; /* a hash of the state after each */
    struct gb_floor latest;         /* the furthest that any node has applied */
};

static inline uint64_t world_below(struct world *world, uint64_t bound)
{
    return gb_rng_below(&world->rng, bound);
}

static inline bool world_one_in(struct world *world, uint64_t count)
{
    return world_below(world, count) == 0;
}

/* ---- world.c ------------------------------------------------------------------------------- */

/* A calm world whose first machines are the voters of a new cluster; none is started. */
struct world *world_create(const struct clustersim_options *options,
                           struct clustersim_result *result, unsigned voters);
void world_destroy(struct world *world);
/* Delivers what is due and gives every machine its turns, for one millisecond. */
void world_step(struct world *world);
struct machine *world_machine(struct world *world, uint64_t id);
__attribute__((format(printf, 2, 3))) void world_fail(struct world *world, const char *format, ...);
__attribute__((format(printf, 2, 3))) void world_trace(const struct world *world,
                                                       const char *format, ...);
void world_send(struct world *world, const struct machine *from, uint64_t to,
                struct goblin_slice header, struct goblin_slice body);

/* ---- machine.c ----------------------------------------------------------------------------- */

/* A new disk with a journal under the next id; `floor` NULL: it is to join. */
void machine_format(struct machine *machine, const struct gb_floor *floor);
void machine_start(struct machine *machine);
void machine_crash(struct machine *machine, bool power);
void machine_set_time(struct machine *machine);
void machine_turn(struct machine *machine);

/* ---- client.c ------------------------------------------------------------------------------ */

void client_step(struct world *world, struct client *client);
/* Ends its job; a write under way counts as unknown. */
void client_give_up(struct world *world, struct client *client);

#endif
