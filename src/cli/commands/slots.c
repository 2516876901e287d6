/*
 * The command `goblin slots FILE HOST:PORT...`, which writes or updates the file for `serve
 * --redis-slots`. Redis Cluster hashes each key to one of 16,384 *slots*, and the file assigns each
 * slot to a server (proto/redis/slots.h). The file's *generation* number rises with each change.
 *
 * Problem: All servers should have equally many slots. But a slot that moves to another server
 * starts there with an empty cache, so few slots should move when servers are added or removed.
 *
 * Method: Each server's *share* is the number of slots divided by the number of servers. The slots
 * that remain from this division go, one each, to the servers that have the most slots now. A
 * server keeps its present slots up to its share. All other slots go to the servers that are below
 * their share. For example, if a third server joins two that have 8,192 slots each, the shares are
 * 5,462, 5,461 and 5,461, and only the new server's 5,461 slots move.
 *
 * Invariant: A slot moves only from a server that is above its share, or was removed, to a server
 * below its share. So no even distribution can be reached with fewer moves.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/publish.h"
#include "cli/access/verbs.h"
#include "proto/redis/slots.h"

struct slot_plan {
    struct gb_slot_map old;
    struct gb_slot_map new;
    /* The slots that each server has yet to get, by its number in `new`. Numbers start at 1. */
    unsigned shares[GB_SLOTS_SERVERS_MAX + 1];
    unsigned moved;
};

/* Checks the addresses of the command line, and adds them to `map` as its servers. */
static int list_servers(struct gb_slot_map *map, char **addresses, int count,
                        struct goblin_error *error)
{
    if ((unsigned)count > GB_SLOTS_SERVERS_MAX) {
        return gb_explain_option(error, "a map has at most %u servers", GB_SLOTS_SERVERS_MAX);
    }
    for (int i = 0; i < count; i++) {
        if (!gb_slots_is_address(addresses[i])) {
            return gb_explain_option(error, "%s: expected HOST:PORT or [IPV6]:PORT", addresses[i]);
        }
        if (gb_slots_find_server(map, addresses[i]) != 0) {
            return gb_explain_option(error, "%s is listed twice", addresses[i]);
        }
        (void)snprintf(map->servers[map->server_count++], GB_SLOTS_ADDRESS_MAX, "%s", addresses[i]);
    }
    return GOBLIN_OK;
}

/* Gives each server that is in both maps all its old slots, and computes the shares. The slots of a
 * removed server get the owner 0, which means none. */
static void carry_over(struct slot_plan *plan)
{
    const unsigned count = plan->new.server_count;
    unsigned new_numbers[GB_SLOTS_SERVERS_MAX + 1] = {};
    unsigned held[GB_SLOTS_SERVERS_MAX + 1] = {};
    for (unsigned i = 0; i < plan->old.server_count; i++) {
        new_numbers[i + 1] = gb_slots_find_server(&plan->new, plan->old.servers[i]);
    }
    for (unsigned slot = 0; slot < GB_SLOTS; slot++) {
        plan->new.owners[slot] = (uint16_t)new_numbers[plan->old.owners[slot]];
        held[plan->new.owners[slot]]++;
    }
    /* A server's rank is the number of servers that hold more slots, or as many and come before
     * it. */
    for (unsigned server = 1; server <= count; server++) {
        unsigned rank = 0;
        for (unsigned other = 1; other <= count; other++) {
            if (held[other] > held[server] || (held[other] == held[server] && other < server)) {
                rank++;
            }
        }
        plan->shares[server] = GB_SLOTS / count;
        if (rank < GB_SLOTS % count) {
            plan->shares[server]++;
        }
    }
}

/* Fills in the new map: takes away the slots that exceed a server's share, and then hands out all
 * slots that have no owner. */
static void balance(struct slot_plan *plan)
{
    uint16_t *owners = plan->new.owners;
    carry_over(plan);
    for (unsigned slot = 0; slot < GB_SLOTS; slot++) {
        if (plan->shares[owners[slot]] > 0) {
            plan->shares[owners[slot]]--;
        } else {
            owners[slot] = 0;
        }
    }
    for (unsigned slot = 0, server = 1; slot < GB_SLOTS; slot++) {
        if (owners[slot] == 0) {
            while (plan->shares[server] == 0) {
                server++;
                GB_ASSERT(server <= plan->new.server_count);
            }
            plan->shares[server]--;
            owners[slot] = (uint16_t)server;
            plan->moved++;
        }
    }
    plan->new.generation = plan->old.generation;
    if (plan->moved > 0) {
        plan->new.generation++;
    }
}

/* Replaces the file atomically. Its first line is "generation N", and each further line has a
 * server and its ranges of slots, as in "cache1:6379 0-5460 9000". */
static int write_map(const struct gb_slot_map *map, const char *path, struct goblin_error *error)
{
    struct gb_publish out;
    int rc = gb_publish_open(&out, path);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
    }
    (void)fprintf(out.file, "generation %" PRIu64, map->generation);
    for (unsigned i = 0; i < map->server_count; i++) {
        (void)fprintf(out.file, "\n%s", map->servers[i]);
        for (unsigned first = 0, last = 0; first < GB_SLOTS; first = last + 1) {
            last = gb_slots_range_end(map->owners, first);
            if (map->owners[first] == i + 1) {
                (void)fprintf(out.file, " %u", first);
            }
            if (map->owners[first] == i + 1 && last > first) {
                (void)fprintf(out.file, "-%u", last);
            }
        }
    }
    (void)fputc('\n', out.file);
    rc = gb_publish_close(&out);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
    }
    return GOBLIN_OK;
}

/* Loads the old map, computes the new one, and writes it if any slot moves. A missing file counts
 * as an empty map of generation 0. */
static int update_file(struct slot_plan *plan, const struct gb_verb_call *call,
                       struct goblin_error *error)
{
    char target[PATH_MAX];
    const char *path = call->operands[0];
    if (gb_slots_is_address(path) && access(path, F_OK) != 0) {
        return gb_explain_option(error, "%s: the first operand is the file's name", path);
    }
    int rc = list_servers(&plan->new, call->operands + 1, call->operand_count - 1, error);
    if (rc >= 0) {
        rc = gb_slots_load(&plan->old, path, error);
    }
    if (rc < 0 && rc != -ENOENT) {
        return rc;
    }
    if (plan->old.generation == INT64_MAX) {
        return gb_explain_option(error, "%s: the generation cannot rise any further", path);
    }
    balance(plan);
    /* If the path is a symbolic link, replace its target and keep the link. */
    if (plan->moved > 0) {
        return write_map(&plan->new, realpath(path, target) != NULL ? target : path, error);
    }
    return GOBLIN_OK;
}

static enum gb_exit run_slots(const struct gb_verb_call *call)
{
    struct goblin_error error = {};
    struct slot_plan *plan = calloc(1, sizeof(*plan));
    if (plan == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "slots: %s", strerror(ENOMEM));
    }
    const int rc = update_file(plan, call, &error);
    if (rc >= 0) {
        (void)printf("generation %" PRIu64 ": %u servers; %u of %u slots move\n",
                     plan->new.generation, plan->new.server_count,
                     plan->old.generation != 0 ? plan->moved : 0, GB_SLOTS);
    }
    free(plan);
    if (rc < 0) {
        return gb_print_error(rc == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "slots: %s",
                              error.text);
    }
    return GB_EXIT_OK;
}

static const struct gb_option slots_options[] = {{}};

const struct gb_verb gb_verbs_slots = {
    .name = "slots",
    .operands = "FILE HOST:PORT...",
    .summary = "Spreads the slots of a Redis Cluster over caches",
    .details =
        "Writes FILE for goblin serve --redis-slots, with equally many slots for each\n"
        "address. If FILE exists, moves as few slots as possible, and raises its generation.\n"
        "Give every generation to every server: one that skips a generation starts empty.",
    .options = slots_options,
    .operands_min = 2,
    .operands_max = -1,
    .run = run_slots,
};
