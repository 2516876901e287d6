/* The options of `goblin-bench cluster`, and the names of its systems and cases. */
#ifndef GB_BENCH_CLUSTER_OPTIONS_H
#define GB_BENCH_CLUSTER_OPTIONS_H

#include <goblin/goblin.h>

#define GB_CBENCH_STEPS_MAX 16u

enum gb_cbench_system_id { GB_CBENCH_GOBLIN, GB_CBENCH_ETCD, GB_CBENCH_SYSTEMS };
enum gb_cbench_topology { GB_CBENCH_CROSS_DC, GB_CBENCH_SAME_DC, GB_CBENCH_TOPOLOGIES };
enum gb_cbench_pressure { GB_CBENCH_EXTREME, GB_CBENCH_LOW, GB_CBENCH_PRESSURES };
enum gb_cbench_case {
    GB_CBENCH_WRITE,
    GB_CBENCH_LEADER_READ,
    GB_CBENCH_FOLLOWER_READ,
    GB_CBENCH_READ_EXISTING, /* this case and the next mix reads with writes */
    GB_CBENCH_READ_ABSENT,
    GB_CBENCH_DELETE,
    GB_CBENCH_FAILOVER, /* from here on, a case runs only on request, on a fresh cluster */
    GB_CBENCH_OVERLOAD,
    GB_CBENCH_STALL,
    GB_CBENCH_MEMORY,
    GB_CBENCH_WATCHERS,
    GB_CBENCH_WATCH_START, /* from here on, the cases of scale.h, which share a cluster */
    GB_CBENCH_BACKUP,
    GB_CBENCH_BUSY_COPY,
    GB_CBENCH_IDLE_COPY,
    GB_CBENCH_ROUTERS,
    GB_CBENCH_RESTART,
    GB_CBENCH_CASES,
};
#define GB_CBENCH_STEADY_CASES ((1u << GB_CBENCH_FAILOVER) - 1)
#define GB_CBENCH_SCALE_CASES  ((1u << GB_CBENCH_CASES) - (1u << GB_CBENCH_WATCH_START))

enum gb_cbench_mode { GB_CBENCH_NO_READ, GB_CBENCH_LEASE, GB_CBENCH_QUORUM, GB_CBENCH_STALE };

/* Names, indexed by the enums above. Each list ends with NULL. */
extern const char *const gb_cbench_system_names[];
extern const char *const gb_cbench_topology_names[];
extern const char *const gb_cbench_pressure_names[];
extern const char *const gb_cbench_case_names[];
extern const char *const gb_cbench_mode_names[];

struct gb_cbench_options {
    const char *dir;
    const char *out;
    const char *json;
    const char *programs[GB_CBENCH_SYSTEMS];
    unsigned systems; /* this and the next three: masks with one bit per selected enum value */
    unsigned topologies;
    unsigned pressures;
    unsigned cases;
    unsigned clients[GB_CBENCH_STEPS_MAX]; /* client counts at extreme pressure, ascending */
    size_t step_count;
    uint64_t nodes;
    uint64_t keys;
    uint64_t memory_bytes;
    uint64_t size_bytes;
    uint64_t kills;
    uint64_t watchers;
    uint64_t value_bytes; /* this and the next three: only in the scale cases */
    uint64_t restart_per_s;
    double down_s;
    double timeout_s;
    double overfill;
    double duration_s;
    double round_trip_ms;
    bool retry_identity;
};

/* Returns whether bit `which` is set in the mask `chosen`. */
static inline bool gb_cbench_has(unsigned chosen, unsigned which)
{
    return (chosen >> which & 1) != 0;
}

/* Returns the mask of the selected cases that apply to `system`. */
unsigned gb_cbench_cases_of(const struct gb_cbench_options *options,
                            enum gb_cbench_system_id system);

/* Parses the command line. Returns 0, 1 after printing the help, or -EINVAL. */
int gb_cbench_options_parse(struct gb_cbench_options *options, int argc, char **argv,
                            struct goblin_error *error);

#endif
