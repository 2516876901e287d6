/*
 * Damage to the stored value of a key on one, several or all replicas.
 *
 * After the healing, an audit reads each such key at every node. It must get the value if any
 * replica still has it, and GOBLIN_ECORRUPT if none has; a delete must then end that state. The
 * histories show that the key was never absent in between.
 */
#include <stdio.h>

#include "base/assert.h"
#include "clustersim/world.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"

static struct goblin_slice key_of(char text[16], unsigned key)
{
    return (struct goblin_slice){text, (size_t)snprintf(text, 16, "k%u", key)};
}

/* ---- causing it ---------------------------------------------------------------------------- */

/* 0: the key is absent. */
static uint64_t find_payload(struct goblin *store, struct goblin_slice key)
{
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    uint64_t place = item != NULL ? atomic_load(&item->place) : 0;
    if (item != NULL && gb_item_form(item) == GB_FORM_EXTENTS) {
        struct gb_extent extent;
        GB_ASSERT(gb_extent_decode(&extent, gb_item_side(item) + GB_EXTENTS_HEADER) == 0);
        place = extent.place;
    }
    gb_catalog_unlock(&lookup);
    return place;
}

static int read_directly(const struct machine *machine, struct goblin_slice key,
                         struct gb_effect *object)
{
    return gb_data_read(&machine->node->data, key, true, object);
}

/* An open that has to scan the segment takes damage for a torn write, and discards the record. */
bool damage_locate(struct machine *machine, enum gb_node_store which, struct goblin_slice key,
                   struct damage_place *out)
{
    struct goblin *store = machine->stores[which];
    if (gb_lane_roll(gb_store_lane(store, key.data, key.len)) < 0 ||
        goblin_sync(store) != GOBLIN_OK || gb_footers_settle(store, true) < 0 ||
        goblin_checkpoint(store) != GOBLIN_OK) {
        return false;
    }
    uint64_t place = find_payload(store, key);
    out->offset = gb_place_offset(place);
    return place != 0 && gb_segment_path(&store->segments, gb_place_slot(place), out->path,
                                         sizeof(out->path)) == 0;
}

bool damage_value(struct machine *machine, struct goblin_slice key)
{
    struct gb_effect object;
    struct damage_place place;
    if (read_directly(machine, key, &object) != GOBLIN_OK ||
        !damage_locate(machine, GB_NODE_DATA, key, &place)) {
        return false;
    }
    GB_ASSERT(simdisk_flip(machine->disk, place.path, place.offset, 0x10) == 0);
    world_trace(machine->world, "node %llu: %.*s is damaged", (unsigned long long)machine->id,
                (int)key.len, (const char *)key.data);
    return true;
}

void damage_draw(struct world *world)
{
    struct damage *damage = &world->damage;
    if (!world->cold || damage->count == WORLD_DAMAGED_KEYS || !world_one_in(world, 800)) {
        return;
    }
    char text[16];
    unsigned key = (unsigned)world_below(world, world->key + 1);
    unsigned machines = outages_draw_machines(world);
    bool hit = false;
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *machine = &world->machines[i];
        if ((machines >> i & 1) != 0 && machine->node != NULL && !machine->disk_will_fail &&
            !machine->ended && machine->outage.kinds == 0 && !machine->outage.hit_writes) {
            if (damage_value(machine, key_of(text, key))) {
                hit = true;
            }
        }
    }
    if (hit && !damage_has_hit(world, key)) {
        damage->keys[damage->count++] = key;
    }
}

bool damage_has_hit(const struct world *world, unsigned key)
{
    for (unsigned i = 0; i < world->damage.count; i++) {
        if (world->damage.keys[i] == key) {
            return true;
        }
    }
    return false;
}

/* ---- the audit ----------------------------------------------------------------------------- */

static bool is_serving(const struct world *world, const struct machine *machine)
{
    return machine->node != NULL && world_serves(world, machine);
}

static bool has_intact_replica(const struct world *world, struct goblin_slice key)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct gb_effect object;
        if (is_serving(world, &world->machines[i]) &&
            read_directly(&world->machines[i], key, &object) != GOBLIN_ECORRUPT) {
            return true;
        }
    }
    return false;
}

static void begin_call(struct world *world, struct machine *machine, enum gb_kv_op_kind kind)
{
    struct damage *damage = &world->damage;
    struct client *client = &damage->client;
    char text[16];
    const struct gb_kv_op op = {.kind = kind,
                                .key = key_of(text, damage->keys[damage->audited]),
                                .options = kind == GB_KV_GET ? GB_KV_WANT_VALUE : 0};
    gb_call_fini(&client->call);
    *client = (struct client){
        .at = machine,
        .op = {.kind = kind == GB_KV_GET ? HISTORY_READ : HISTORY_WRITE, .began = ++world->events}};
    GB_ASSERT(gb_call_init(&client->call, &(struct gb_kv_request){.ops = &op, .op_count = 1}) == 0);
    client->call.timeout_ms = 4 * WORLD_ELECTION_MS;
    machine_set_time(machine);
    machine->has_events = true;
    gb_node_call(machine->node, &client->call);
}

/* Any other result leads to another try, until the healing runs out of time. */
static void take_answer(struct world *world)
{
    struct damage *damage = &world->damage;
    struct client *client = &damage->client;
    unsigned key = damage->keys[damage->audited];
    struct history *history = &world->histories[key];
    int status = gb_call_status(&client->call);
    char text[16];
    client->at = NULL;
    client->next_ms = world->now_ms + GB_NODE_TICK_MS;
    if (client->op.kind == HISTORY_READ) {
        bool lost = status == GOBLIN_ECORRUPT && !has_intact_replica(world, key_of(text, key));
        if (lost) {
            damage->is_lost = true;
        }
        if (lost || status == GOBLIN_OK) {
            damage->machine++;
        }
    } else if (status == GOBLIN_OK || status == GB_KV_EUNKNOWN) {
        client->op.ended = status == GOBLIN_OK ? ++world->events : HISTORY_NEVER;
        GB_ASSERT(history->count < HISTORY_OPS_MAX);
        history->ops[history->count++] = client->op;
        if (status == GOBLIN_OK) {
            world->result->lost_values++;
        }
        damage->is_lost = false;
        damage->machine = 0;
    }
}

bool damage_audit(struct world *world)
{
    struct damage *damage = &world->damage;
    if (damage->client.at != NULL && damage->client.answered) {
        take_answer(world);
    }
    if (damage->audited == damage->count || damage->client.at != NULL ||
        world->now_ms < damage->client.next_ms) {
        return damage->audited == damage->count;
    }
    struct machine *leader = world_leader(world);
    if (damage->machine < WORLD_MACHINES) {
        struct machine *machine = &world->machines[damage->machine];
        if (is_serving(world, machine)) {
            begin_call(world, machine, GB_KV_GET);
        }
        if (!world_serves(world, machine)) {
            damage->machine++;
        }
    } else if (!damage->is_lost) {
        damage->audited++;
        damage->machine = 0;
    } else if (leader != NULL) {
        begin_call(world, leader, GB_KV_DELETE);
    }
    return false;
}
