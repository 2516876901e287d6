/*
 * The jobs whose answers are checked as they arrive: locks, keys with a TTL, and a counter.
 *
 * A lock is never released, so it may change hands only after its TTL has passed since the request
 * that took or renewed it was sent. Grants are told apart by their flags.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "clustersim/world.h"

#define LOCK_MS 250

static const struct goblin_slice one = {"\1\0\0\0\0\0\0\0", 8};

struct goblin_slice timed_lock_key(unsigned lock)
{
    return (struct goblin_slice){lock == 0 ? "l0" : "l1", 2};
}

static struct goblin_slice lease_key(char text[16], unsigned lease)
{
    return (struct goblin_slice){text, (size_t)snprintf(text, 16, "t%u", lease)};
}

/* ---- requests ------------------------------------------------------------------------------ */

void timed_draw(struct world *world, struct client *client)
{
    struct timed *timed = &world->timed;
    client->job = (enum client_job)(JOB_LOCK + world_below(world, JOB_COUNT - JOB_LOCK + 1));
    client->key = (unsigned)world_below(world, WORLD_LOCKS);
    client->op.written = ++world->last_value;
    const struct machine *leader = world_leader(world);
    bool timed_now = leader != NULL && gb_clock_is_leading(leader->node);
    client->leader_term = timed_now ? leader->node->leading.term : 0;
    client->leader_ms = timed_now ? gb_clock_time_ms(leader->node) : 0;
    if (client->job == JOB_LEASE && timed->lease_count < WORLD_LEASES) {
        client->key = timed->lease_count++;
        timed->leases[client->key].ttl_ms = 1 + (int64_t)world_below(world, 400);
    } else if (client->job == JOB_LEASE || client->job == JOB_PEEK) {
        unsigned back = (unsigned)world_below(world, 8);
        client->job = JOB_PEEK;
        client->key = timed->lease_count > back ? timed->lease_count - 1 - back : 0;
    } else if (client->job == JOB_COUNT) {
        client->op.seen = timed->counted;
        timed->counts_begun++;
    } else if (client->job == JOB_TOUCH && client->serial % 2 == 0) {
        client->job = JOB_RENEW;
        for (unsigned i = 0; i < WORLD_LOCKS; i++) {
            client->renewed[i] = timed->locks[i].version;
        }
    }
}

size_t timed_draft(const struct client *client, const struct world *world, struct gb_kv_op ops[3],
                   char key[16])
{
    ops[0] = (struct gb_kv_op){.kind = GB_KV_PUT,
                               .options = GB_KV_SET_TTL,
                               .key = timed_lock_key(client->key),
                               .value = {"1", 1},
                               .ttl_ms = LOCK_MS,
                               .flags = client->op.written};
    switch (client->job) {
    case JOB_LOCK:
        ops[0].condition = GOBLIN_IF_ABSENT;
        return 1;
    case JOB_TOUCH:
        ops[0].kind = GB_KV_AMEND;
        return 1;
    case JOB_RENEW:
        for (unsigned i = 0; i < WORLD_LOCKS; i++) {
            ops[i] = (struct gb_kv_op){.kind = GB_KV_AMEND,
                                       .options = GB_KV_SET_TTL,
                                       .key = timed_lock_key(i),
                                       .condition = GOBLIN_IF_VERSION,
                                       .number = client->renewed[i],
                                       .ttl_ms = LOCK_MS};
        }
        return WORLD_LOCKS;
    case JOB_APPEND:
        ops[0].kind = client->serial % 2 == 0 ? GB_KV_APPEND : GB_KV_PREPEND;
        ops[0].options = 0;
        ops[0].flags = 1000;
        ops[1] = (struct gb_kv_op){.kind = GB_KV_GET, .key = ops[0].key};
        return 2;
    case JOB_LEASE:
        ops[0].key = lease_key(key, client->key);
        ops[0].ttl_ms = world->timed.leases[client->key].ttl_ms;
        return 1;
    case JOB_PEEK:
        ops[0] = (struct gb_kv_op){.kind = GB_KV_GET, .key = lease_key(key, client->key)};
        return 1;
    default:
        ops[0] = (struct gb_kv_op){.kind = GB_KV_PUT,
                                   .key = WORLD_COUNTER,
                                   .value = {"0", 1},
                                   .condition = GOBLIN_IF_ABSENT};
        ops[1] = (struct gb_kv_op){
            .kind = GB_KV_INCREASE, .key = WORLD_COUNTER, .value = one, .flags = 64};
        return 2;
    }
}

/* ---- answers ------------------------------------------------------------------------------- */

/* Monotonic clocks that run at different rates can take any part of a TTL. */
static int64_t least_life_ms(const struct world *world, int64_t ttl_ms)
{
    return world->clocks == CLOCKS_DRIFTING ? 0 : ttl_ms - 2;
}

static void take_lock(struct world *world, const struct client *client,
                      const struct gb_kv_result *result)
{
    struct grant *last = &world->timed.locks[client->key];
    const struct grant grant = {
        .holder = client->op.written,
        .version = result->info.version,
        .granted_ms = world_real_ms(world),
        .until_ms = client->began_ms + least_life_ms(world, LOCK_MS),
    };
    const struct grant *earlier = grant.version > last->version ? last : &grant;
    const struct grant *later = grant.version > last->version ? &grant : last;
    if (later->granted_ms < earlier->until_ms) {
        world_fail(world, "a lock has two holders for %lld ms",
                   (long long)(earlier->until_ms - later->granted_ms));
    }
    *last = *later;
    world->result->locks++;
}

/* Reads notice an expiry late, which would hide a small error. */
static void check_start(struct world *world, const struct client *client, int64_t start_ms)
{
    const struct machine *leader = world_leader(world);
    if (leader != NULL && leader->node->leading.term == client->leader_term &&
        world->latest.term == client->leader_term && start_ms < client->leader_ms) {
        world_fail(world, "a TTL starts %lld ms before its request",
                   (long long)(client->leader_ms - start_ms));
    }
}

static void peek(struct world *world, const struct client *client, bool found)
{
    const struct lease *lease = &world->timed.leases[client->key];
    if (lease->event == 0 || lease->event > client->op.began) {
        return;
    }
    /* An outage may lengthen a TTL, by as much as the outage took. */
    int64_t late_ms = client->began_ms - lease->stored_ms - lease->ttl_ms;
    bool overdue = lease->calm && late_ms > INT64_C(2) * WORLD_ELECTION_MS;
    if (!found && world_real_ms(world) < lease->until_ms) {
        world_fail(world, "a key expired %lld ms early",
                   (long long)(lease->until_ms - world_real_ms(world)));
    } else if (found && overdue) {
        world_fail(world, "a key is there %lld ms after its TTL", (long long)late_ms);
    }
    if (!found) {
        world->result->expiries++;
    }
}

static void count(struct world *world, const struct client *client,
                  const struct gb_kv_result *result)
{
    struct timed *timed = &world->timed;
    char text[24] = "";
    memcpy(text, result->value.data, result->value.len);
    uint32_t before = (uint32_t)strtoul(text, NULL, 10);
    if (result->result != GOBLIN_OK || before < client->op.seen || before >= timed->counts_begun ||
        timed->is_counted[before]) {
        world_fail(world, "the counter gave %u after %u, with %u begun", before, client->op.seen,
                   timed->counts_begun);
        return;
    }
    timed->is_counted[before] = true;
    timed->counted = before < timed->counted ? timed->counted : before + 1;
    world->result->counts++;
}

static void renew(struct world *world, const struct client *client,
                  const struct gb_kv_result *results)
{
    int64_t until_ms = client->began_ms + least_life_ms(world, LOCK_MS);
    for (unsigned i = 0; i < WORLD_LOCKS; i++) {
        struct grant *grant = &world->timed.locks[i];
        bool done = results[i].result == GOBLIN_OK;
        if (done != (results[i].info.version == client->renewed[i] && client->renewed[i] != 0)) {
            world_fail(world, "a renewal does not follow its condition");
        }
        if (done && grant->version == client->renewed[i] && until_ms > grant->until_ms) {
            grant->until_ms = until_ms;
        }
        if (done) {
            world->result->renewals++;
        }
    }
}

void timed_take_answer(struct world *world, const struct client *client,
                       const struct gb_kv_result *results)
{
    bool done = results[0].result == GOBLIN_OK;
    if (client->job == JOB_LOCK && done) {
        take_lock(world, client, results);
    } else if (client->job == JOB_TOUCH && done) {
        struct grant *grant = &world->timed.locks[client->key];
        int64_t until_ms = client->began_ms + least_life_ms(world, LOCK_MS);
        if (grant->holder == results[0].info.flags && until_ms > grant->until_ms) {
            grant->until_ms = until_ms;
        }
    } else if (client->job == JOB_APPEND && done) {
        const struct goblin_info *before = &results[0].info;
        const struct goblin_info *after = &results[1].info;
        if (after->expires_ms != before->expires_ms || after->flags != before->flags ||
            after->size != before->size + 1) {
            world_fail(world, "an append has changed more than the value");
        }
    } else if (client->job == JOB_LEASE) {
        struct lease *lease = &world->timed.leases[client->key];
        check_start(world, client, results[0].info.expires_ms - lease->ttl_ms);
        lease->event = ++world->events;
        lease->stored_ms = world_real_ms(world);
        lease->until_ms = client->began_ms + least_life_ms(world, lease->ttl_ms);
        lease->calm = world->calm && client->began_ms > world->calm_since_ms;
    } else if (client->job == JOB_PEEK) {
        peek(world, client, done);
    } else if (client->job == JOB_RENEW) {
        renew(world, client, results);
    } else if (client->job == JOB_COUNT) {
        count(world, client, &results[1]);
    }
}
