/* One simulated machine, and the watches on it. */
#ifndef GB_CLUSTERSIM_MACHINE_H
#define GB_CLUSTERSIM_MACHINE_H

#include "cluster/node/consensus.h"
#include "cluster/store/prefixes.h"
#include "cluster/store/watchers.h"
#include "sim/disk/simdisk.h"

#define WORLD_LOCKS    2u
#define WORLD_LEASES   1024u
#define WORLD_PREFIXES 3u

struct watch {
    struct gb_watched watched;
    uint64_t version; /* as it was told; 0: absent */
    bool lost;
};

struct prefix_watch {
    struct gb_prefix_watch watch;
    enum { PREFIX_LOST, PREFIX_LISTING, PREFIX_SYNCED } phase;
    char listed[16]; /* the last key of the pages so far */
    size_t listed_len;
    uint64_t checked_index;
    uint64_t versions[WORLD_LEASES]; /* as it was told, by the number in the key; 0: absent */
};

struct machine {
    struct world *world;
    uint64_t id;
    uint64_t incarnation;
    bool is_old;             /* its next directory is one of release 0.2, without a roster */
    uint32_t election_ms;    /* from the next start; 0: that of the world */
    struct gb_quota resized; /* its capacity from the next start; 0: that of the world */
    struct gb_io *disk;
    struct goblin *stores[2]; /* by enum gb_node_store */
    struct gb_node *node;     /* NULL: down */
    struct gb_view view;
    bool ended;          /* by itself */
    bool disk_will_fail; /* a power cut or a failed sync is scheduled */
    bool hurt;           /* its data has lost a key, and it has not had a copy since */
    bool copy_is_hurt;   /* so was a source of its latest copy */
    bool member;         /* at some time */
    bool barred;         /* it was wiped or rolled back, and must not serve again */
    bool scripted;       /* a test speaks for it, so it counts as connected */
    bool empty;          /* when it last ran, it was in the middle of a copy */
    bool unordered;      /* a test has dropped its ordered keys */
    bool backlogged;     /* a test makes all its links report a backlog */
    bool has_events;
    int64_t heard_ms; /* its last message */
    int64_t up_at_ms; /* of one that is down or paused */
    uint64_t longest_turn_us;
    int64_t turned_ms;
    int64_t rate_percent; /* of its monotonic clock */
    int64_t wall_ahead_ms;
    struct {
        int64_t sync_at_ms; /* 0: none is due */
        int64_t tell_at_ms;
        int result;
    } syncs[2];
    struct {
        int64_t run_at_ms; /* 0: none is due */
        int64_t end_at_ms;
    } jobs[GB_NODE_JOBS];
    struct {
        unsigned kinds; /* of operations that fail now; 0: none */
        int64_t until_ms;
        bool hit_writes; /* writes, syncs or opens have been failing since the process started */
    } outage;
    uint64_t repairs; /* of this process, that have been counted */
    uint64_t checked; /* committed entries up to here were compared with the others' */
    struct gb_watchers watchers;
    struct watch watches[WORLD_LOCKS];
    struct gb_prefixes prefixes;
    struct prefix_watch prefix_watches[WORLD_PREFIXES];
};

/* A new disk with a journal under the next id; `floor` NULL: it is to join. */
void machine_format(struct machine *machine, const struct gb_snapshot *floor);
/* The same under its present id. */
void machine_create(struct machine *machine, const struct gb_snapshot *floor);
void machine_replace_disk(struct machine *machine);
int machine_open(struct machine *machine, enum gb_node_store store);
void machine_start(struct machine *machine);
void machine_crash(struct machine *machine, bool power);
void machine_set_time(struct machine *machine);
void machine_turn(struct machine *machine);

void watch_reset(struct machine *machine);
void watch_check(struct machine *machine);
/* It also frees what the watches hold. */
void prefix_reset(struct machine *machine);
void prefix_check(struct machine *machine);

#endif
