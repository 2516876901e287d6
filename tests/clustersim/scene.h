/* Scripts on a simulated cluster: one step at a time, with chosen messages lost. */
#ifndef GB_CLUSTERSIM_SCENE_H
#define GB_CLUSTERSIM_SCENE_H

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "clustersim/world.h"

#define KEY        GOBLIN_LITERAL("key")
#define OLD        GOBLIN_LITERAL("old")
#define NEW        GOBLIN_LITERAL("new")
#define TIMEOUT_MS (40 * WORLD_ELECTION_MS)
#define ALL        UINT32_MAX
#define ONLY(type) (1u << GB_MESSAGE_##type)

/* A cluster in which KEY is OLD, and the faults that a script has set. */
struct scene {
    struct world *world;
    struct clustersim_result result;
    struct machine *leader; /* at the start, as the next two */
    struct machine *follower;
    struct machine *other;
    uint32_t lost[WORLD_MACHINES + 1][WORLD_MACHINES + 1]; /* types of messages, by ids */
    unsigned sent[WORLD_MACHINES + 1][32];                 /* by id and type */
    struct machine *stalled;                               /* its journal's sync does not end */
    struct machine *data_stalled;                          /* the same for its data store */
    unsigned calls;
};

extern const struct gb_kv_op get; /* of KEY */

void step(struct scene *scene);
void pass_time(struct scene *scene, unsigned ms);
/* From now on these types of messages, and no others, are lost to and from the machine. */
void lose(struct scene *scene, const struct machine *machine, uint32_t types);
void tell(struct scene *scene, struct machine *to, const struct machine *from,
          struct gb_message message);
void restart(struct machine *machine);
struct client *hand_in(struct machine *at, struct client *client);
struct client *begin(struct scene *scene, struct machine *at, struct gb_kv_request request);
struct client *begin_admin(struct scene *scene, struct machine *at, enum gb_kv_admin_kind kind,
                           const struct machine *member);
struct client *begin_put(struct scene *scene, struct machine *at, struct goblin_slice value);
struct client *begin_get(struct scene *scene, struct machine *at);
/* Deletes KEY if it has this version. */
struct client *begin_delete(struct scene *scene, struct machine *at, uint64_t version);
struct gb_kv_response await(struct scene *scene, const struct client *client);
/* Returns the cluster's version after the call. */
uint64_t expect_ok(struct scene *scene, const struct client *client);
void expect_read(struct scene *scene, const struct client *client, struct goblin_slice value);
int of_two(void **state);
int of_three(void **state);
/* No value stays in RAM. */
int of_three_cold(void **state);
/* The directories are from release 0.2. */
int of_three_upgraded(void **state);
/* The journals take as many entries as those of the smallest real node, and keep archives. */
int of_three_with_long_journals(void **state);
int of_four(void **state);
int of_five(void **state);
int with_leases(void **state);
int destroy(void **state);

#define TEST(name, setup) cmocka_unit_test_setup_teardown(name, setup, destroy)

#endif
