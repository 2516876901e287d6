/*
 * Every machine watches the prefixes of the locks and leases, which overlap. It reads their state
 * in small pages between its turns, as the server does. From the last page on, what it was told
 * must be what a scan of its store finds.
 */
#include <stdlib.h>
#include <string.h>

#include <goblin/scan.h>

#include "base/assert.h"
#include "base/bits.h"
#include "clustersim/world.h"

#define PAGE_KEYS 2u

static const struct goblin_slice prefixes[WORLD_PREFIXES] = {{"l", 1}, {"t", 1}, {"t1", 2}};

/* These keys are a letter and a number. */
static uint64_t *version_of(struct prefix_watch *watch, struct goblin_slice key)
{
    char text[16] = "";
    GB_ASSERT(key.len < sizeof(text));
    memcpy(text, key.data, key.len);
    unsigned long number = strtoul(text + 1, NULL, 10);
    GB_ASSERT(number < WORLD_LEASES);
    return &watch->versions[number];
}

static bool is_listed(const struct prefix_watch *watch, struct goblin_slice key)
{
    int order = memcmp(key.data, watch->listed, gb_min(key.len, watch->listed_len));
    return watch->phase == PREFIX_SYNCED || order < 0 ||
           (order == 0 && key.len <= watch->listed_len);
}

static void tell(void *arg, struct gb_prefix_watch *told, const struct gb_effect *effect)
{
    struct machine *machine = arg;
    struct prefix_watch *watch = told->owner;
    if (effect == NULL) {
        watch->phase = PREFIX_LOST;
        return;
    }
    if (!is_listed(watch, effect->key)) {
        return;
    }
    uint64_t *version = version_of(watch, effect->key);
    bool deletes = effect->kind == GB_EFFECT_DELETE;
    if (deletes ? effect->info.version != *version : effect->info.version <= *version) {
        world_fail(machine->world, "a prefix watch is told of a change twice, or out of order");
    }
    *version = deletes ? 0 : effect->info.version;
    machine->world->result->prefix_events++;
}

void prefix_reset(struct machine *machine)
{
    for (unsigned i = 0; i < WORLD_PREFIXES; i++) {
        struct prefix_watch *watch = &machine->prefix_watches[i];
        gb_prefixes_remove(&machine->prefixes, &watch->watch);
        watch->watch = (struct gb_prefix_watch){.prefix = prefixes[i], .owner = watch};
        watch->phase = PREFIX_LOST;
    }
    machine->prefixes.notify = tell;
    machine->prefixes.arg = machine;
    machine->prefixes.expiries.max_bytes = GB_MIB;
}

static void read_page(struct machine *machine, struct prefix_watch *watch)
{
    const struct gb_kv_range range = {
        .keys = {.prefix = watch->watch.prefix,
                 .after = {watch->listed, watch->listed_len},
                 .limit = PAGE_KEYS},
        .max_bytes = GB_KV_RANGE_BYTES_MAX,
        .keys_only = true,
    };
    struct client client = {.answered = false};
    struct gb_kv_response page;
    GB_ASSERT(gb_call_init(&client.call, &(struct gb_kv_request){.range = &range}) == 0);
    gb_range_read(machine->node, &client.call);
    GB_ASSERT(gb_call_decode_response(&page, gb_codec_slice(&client.call.response),
                                      &machine->world->scratch) == 0);
    GB_ASSERT(page.status == GOBLIN_OK);
    GB_ASSERT(gb_prefixes_add(&machine->prefixes, &watch->watch, &page, machine->view.time_ms) ==
              0);
    for (size_t i = 0; i < page.result_count; i++) {
        *version_of(watch, gb_kv_range_key(&page.results[i])) = page.results[i].info.version;
    }
    const struct goblin_slice last = gb_kv_range_continuation(&page);
    watch->phase = last.len > 0 ? PREFIX_LISTING : PREFIX_SYNCED;
    watch->listed_len = last.len;
    if (last.len > 0) {
        memcpy(watch->listed, last.data, last.len);
    }
    gb_call_fini(&client.call);
}

struct comparison {
    struct prefix_watch *watch;
    int64_t time_ms;
    size_t found;
};

static int compare_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct comparison *comparison = arg;
    if (gb_effect_is_expired(info, comparison->time_ms)) {
        return 0;
    }
    comparison->found++;
    return *version_of(comparison->watch, key) == info->version ? 0 : -1;
}

static void compare(struct machine *machine, struct prefix_watch *watch)
{
    struct comparison comparison = {watch, machine->view.time_ms, 0};
    int rc = goblin_scan(machine->stores[GB_NODE_DATA],
                         &(struct goblin_range){.prefix = watch->watch.prefix}, compare_key,
                         &comparison);
    size_t known = 0;
    for (unsigned i = 0; i < gb_max(machine->world->timed.lease_count, WORLD_LOCKS); i++) {
        if (watch->versions[i] != 0) {
            known++;
        }
    }
    if (rc != GOBLIN_OK || known != comparison.found) {
        world_fail(machine->world, "a prefix watch has missed a change");
    }
}

/* Watches also end and start again by themselves, while the others go on. */
void prefix_check(struct machine *machine)
{
    const struct gb_node *node = machine->node;
    bool serves = node->ready && !machine->unordered;
    for (unsigned i = 0; i < WORLD_PREFIXES && serves; i++) {
        struct prefix_watch *watch = &machine->prefix_watches[i];
        if (watch->phase == PREFIX_LOST) {
            memset(watch->versions, 0, sizeof(watch->versions));
            watch->listed_len = 0;
        } else if (watch->checked_index == node->applied.index) {
            continue;
        }
        watch->checked_index = node->applied.index;
        if (watch->phase != PREFIX_SYNCED) {
            read_page(machine, watch);
        }
        if (watch->phase == PREFIX_SYNCED) {
            compare(machine, watch);
        }
        if ((node->applied.index + i) % 37 == 0) {
            gb_prefixes_remove(&machine->prefixes, &watch->watch);
            watch->phase = PREFIX_LOST;
        }
    }
}
