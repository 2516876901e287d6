/* The end of a run: the cluster is lost, and a new one is recovered from a node or restored. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cluster/store/backup_file.h"
#include "cluster/store/bootstrap.h"
#include "clustersim/world.h"

static struct gb_kv_member member_of(const struct machine *machine)
{
    return (struct gb_kv_member){.id = machine->id, .voter = true, .peer = "node:1"};
}

static int recover(struct machine *machine)
{
    struct gb_bootstrap_recovery recovery = {
        .member = member_of(machine),
        .cluster_id = 2,
        .incarnation = 2,
        .wall_ms = WORLD_EPOCH_MS + world_real_ms(machine->world),
    };
    GB_ASSERT(machine_open(machine, GB_NODE_JOURNAL) == GOBLIN_OK &&
              machine_open(machine, GB_NODE_DATA) == GOBLIN_OK);
    int rc = gb_bootstrap_recover(machine->stores[GB_NODE_JOURNAL], machine->stores[GB_NODE_DATA],
                                  &recovery);
    machine_crash(machine, false);
    return rc;
}

void ending_expect_refusal(struct machine *machine)
{
    int rc = recover(machine);
    if (rc == GB_BOOTSTRAP_EINCOMPLETE) {
        machine->world->result->refusals++;
    }
    if (rc != GB_BOOTSTRAP_EINCOMPLETE && rc != -ENODATA) {
        world_fail(machine->world, "recover answers %d in the middle of a copy", rc);
    }
}

/* ---- backups ------------------------------------------------------------------------------- */

static struct gb_kv_response answer_of(struct world *world, const struct client *client)
{
    struct gb_kv_response answer;
    GB_ASSERT(gb_call_decode_response(&answer, gb_codec_slice(&client->call.response),
                                      &world->scratch) == 0);
    return answer;
}

void ending_back_up(struct world *world, const struct machine *from)
{
    struct backup *backup = &world->backup;
    struct client *client = &backup->client;
    if (backup->whole || (client->busy && !client->answered)) {
        return;
    }
    if (client->busy) {
        const struct gb_kv_response answer = answer_of(world, client);
        if (answer.status != GOBLIN_OK ||
            gb_backup_decode_next(&backup->page, answer.results[0].value) < 0) {
            world_fail(world, "a backup fails in calm times: %d", answer.status);
            backup->whole = true;
            return;
        }
        gb_codec_put_raw(&backup->bytes, answer.results[0].value);
        backup->whole = backup->page.next == 0;
    } else {
        backup->counted = world->timed.counted;
    }
    gb_call_fini(&client->call);
    *client = (struct client){.busy = true};
    const struct gb_kv_admin admin = {GB_KV_ADMIN_BACKUP, {.id = backup->page.next}};
    if (!backup->whole) {
        GB_ASSERT(gb_call_init_admin(&client->call, &admin) == 0);
        gb_node_call(from->node, &client->call);
    }
}

static int restore(struct world *world, struct machine *machine)
{
    struct gb_data data;
    struct gb_backup_page last;
    struct gb_journal_head head = {.cluster_id = 2, .id = machine->id, .term = 1};
    FILE *file = fmemopen(world->backup.bytes.data, world->backup.bytes.len, "r");
    machine_replace_disk(machine);
    GB_ASSERT(file != NULL && machine_open(machine, GB_NODE_JOURNAL) == GOBLIN_OK &&
              machine_open(machine, GB_NODE_DATA) == GOBLIN_OK &&
              gb_data_init(&data, machine->stores[GB_NODE_DATA]) == 0);
    int rc = gb_backup_file_read(file, "backup", &data, &last, NULL);
    (void)fclose(file);
    gb_data_fini(&data);
    head.snapshot = world->birth;
    head.snapshot.members = (struct gb_kv_members){.count = 1, .list = {member_of(machine)}};
    head.snapshot.state = last.state;
    head.snapshot.state.version =
        gb_bootstrap_version(&last.state, WORLD_EPOCH_MS + world_real_ms(world));
    if (rc >= 0) {
        rc = goblin_sync(machine->stores[GB_NODE_DATA]);
    }
    if (rc >= 0) {
        rc = gb_bootstrap_journal(machine->stores[GB_NODE_JOURNAL], &head, 2, last.clock_offset_ms);
    }
    machine_crash(machine, false);
    return rc;
}

/* ---- the new cluster ----------------------------------------------------------------------- */

static void expect_serving(struct world *world, struct machine *machine, uint32_t counted)
{
    struct client *client = &world->backup.client;
    uint64_t version = world->latest.state.version;
    const struct gb_kv_op ops[2] = {
        {.kind = GB_KV_GET, .key = WORLD_COUNTER, .options = GB_KV_WANT_VALUE},
        {.kind = GB_KV_DELETE, .key = WORLD_COUNTER}};
    world_forget_log(world);
    machine->up_at_ms = 0;
    machine_start(machine);
    gb_call_fini(&client->call);
    *client = (struct client){.busy = true};
    GB_ASSERT(gb_call_init(&client->call, &(struct gb_kv_request){.ops = ops, .op_count = 2}) == 0);
    gb_node_call(machine->node, &client->call);
    while (!client->answered) {
        world_step(world);
    }
    const struct gb_kv_response answer = answer_of(world, client);
    char text[24] = "";
    if (answer.status == GOBLIN_OK && answer.results[0].result == GOBLIN_OK) {
        memcpy(text, answer.results[0].value.data, answer.results[0].value.len);
    }
    if (answer.status != GOBLIN_OK || strtoul(text, NULL, 10) < counted ||
        answer.latest_version <= version) {
        world_fail(world, "the new cluster answers %d, and has counted '%s' of %u", answer.status,
                   text, counted);
    }
}

void ending_run(struct world *world)
{
    struct machine *survivor = world_leader(world);
    bool restores = world_one_in(world, 2) && world->backup.whole;
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        machine_crash(&world->machines[i], false);
    }
    network_drop(world, 0);
    world_trace(world, restores ? "restoring" : "recovering");
    int rc;
    if (restores) {
        rc = restore(world, survivor);
    } else {
        rc = recover(survivor);
    }
    if (rc < 0) {
        world_fail(world, "%s fails: %d", restores ? "restore" : "recover", rc);
        return;
    }
    if (restores) {
        world->result->restores++;
    } else {
        world->result->recoveries++;
    }
    expect_serving(world, survivor, restores ? world->backup.counted : world->timed.counted);
}
