/* Every machine watches the locks. What it was told must be what a read of its store finds. */
#include "clustersim/world.h"

static void tell(void *arg, struct gb_watched *watched, const struct gb_effect *effect)
{
    struct machine *machine = arg;
    struct watch *watch = watched->owner;
    if (effect == NULL || watch->lost) {
        watch->lost = true;
        return;
    }
    bool deletes = effect->kind == GB_EFFECT_DELETE;
    if (deletes ? effect->info.version != watch->version : effect->info.version <= watch->version) {
        world_fail(machine->world, "a watch is told of a change twice, or out of order");
    }
    watch->version = deletes ? 0 : effect->info.version;
    machine->world->result->events++;
}

void watch_reset(struct machine *machine)
{
    machine->watchers = (struct gb_watchers){.notify = tell, .arg = machine};
    for (unsigned i = 0; i < WORLD_LOCKS; i++) {
        machine->watches[i] = (struct watch){
            .watched = {.key = timed_lock_key(i), .owner = &machine->watches[i]}, .lost = true};
    }
}

void watch_check(struct machine *machine)
{
    const struct gb_node *node = machine->node;
    struct goblin *store = machine->stores[GB_NODE_DATA];
    for (unsigned i = 0; i < WORLD_LOCKS && node->ready; i++) {
        struct watch *watch = &machine->watches[i];
        struct goblin_info info;
        bool found = goblin_stat(store, watch->watched.key, &info) == GOBLIN_OK &&
                     !gb_effect_is_expired(&info, machine->view.time_ms);
        if (watch->lost) {
            gb_watchers_remove(&machine->watchers, &watch->watched);
            gb_watchers_add(&machine->watchers, &watch->watched, store, machine->view.time_ms);
            watch->version = found ? info.version : 0;
            watch->lost = false;
        } else if (watch->version != (found ? info.version : 0)) {
            world_fail(machine->world, "a watch has missed a change");
        }
    }
}
