/* Scripts on a simulated cluster. */
#include "clustersim/scene.h"

#include <stdlib.h>

/* Keeps a sync that the machine has begun from ending in the next step. */
static void delay_sync(struct machine *machine, unsigned store)
{
    if (machine != NULL && machine->syncs[store].sync_at_ms != 0) {
        machine->syncs[store].sync_at_ms = machine->world->now_ms + 2;
        machine->syncs[store].tell_at_ms = machine->world->now_ms + 2;
    }
}

void step(struct scene *scene)
{
    struct world *world = scene->world;
    for (struct packet **link = &world->packets; *link != NULL;) {
        struct packet *packet = *link;
        if (packet->at_ms > world->now_ms) {
            scene->sent[packet->from.id][packet->bytes[0]]++;
        }
        if ((scene->lost[packet->from.id][packet->to] >> packet->bytes[0] & 1u) != 0) {
            *link = packet->next;
            free(packet);
        } else {
            link = &packet->next;
        }
    }
    delay_sync(scene->stalled, GB_NODE_JOURNAL);
    delay_sync(scene->data_stalled, GB_NODE_DATA);
    world_step(world);
}

void pass_time(struct scene *scene, unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        step(scene);
    }
}

void lose(struct scene *scene, const struct machine *machine, uint32_t types)
{
    for (unsigned id = 1; id <= WORLD_MACHINES; id++) {
        scene->lost[machine->id][id] = scene->lost[id][machine->id] = types;
    }
}

void tell(struct scene *scene, struct machine *to, const struct machine *from,
          struct gb_message message)
{
    unsigned char bytes[GB_MESSAGE_HEADER];
    gb_message_encode_header(bytes, &message);
    assert_true(gb_node_receive(
        to->node,
        &(struct gb_sender){from->id, from->incarnation, GB_MESSAGE_FORMAT, from->election_ms},
        (struct goblin_slice){bytes, sizeof(bytes)}));
    to->has_events = true;
    step(scene);
}

void restart(struct machine *machine)
{
    machine_crash(machine, true);
    machine_start(machine);
}

/* ---- calls --------------------------------------------------------------------------------- */

/* The slots are used in turn, so a script can have a few calls under way. */
static struct client *next_client(struct scene *scene)
{
    struct client *client = &scene->world->clients[scene->calls++ % WORLD_CLIENTS];
    gb_call_fini(&client->call);
    *client = (struct client){.answered = false};
    return client;
}

struct client *hand_in(struct machine *at, struct client *client)
{
    client->call.timeout_ms = TIMEOUT_MS;
    machine_set_time(at);
    gb_node_call(at->node, &client->call);
    at->has_events = true;
    return client;
}

struct client *begin(struct scene *scene, struct machine *at, struct gb_kv_request request)
{
    struct client *client = next_client(scene);
    assert_int_equal(gb_call_init(&client->call, &request), 0);
    return hand_in(at, client);
}

struct client *begin_admin(struct scene *scene, struct machine *at, enum gb_kv_admin_kind kind,
                           const struct machine *member)
{
    struct client *client = next_client(scene);
    const struct gb_kv_admin admin = {kind, {.id = member->id}};
    assert_int_equal(gb_call_init_admin(&client->call, &admin), 0);
    return hand_in(at, client);
}

struct client *begin_put(struct scene *scene, struct machine *at, struct goblin_slice value)
{
    const struct gb_kv_op op = {.kind = GB_KV_PUT, .key = KEY, .value = value};
    return begin(scene, at, (struct gb_kv_request){.ops = &op, .op_count = 1});
}

const struct gb_kv_op get = {.kind = GB_KV_GET, .key = {"key", 3}, .options = GB_KV_WANT_VALUE};

struct client *begin_get(struct scene *scene, struct machine *at)
{
    return begin(scene, at, (struct gb_kv_request){.ops = &get, .op_count = 1});
}

struct client *begin_delete(struct scene *scene, struct machine *at, uint64_t version)
{
    const struct gb_kv_condition condition = {
        .kind = GB_KV_IF_VERSION, .key = KEY, .number = version};
    const struct gb_kv_op op = {.kind = GB_KV_DELETE, .key = KEY};
    return begin(scene, at,
                 (struct gb_kv_request){
                     .conditions = &condition, .condition_count = 1, .ops = &op, .op_count = 1});
}

struct gb_kv_response await(struct scene *scene, const struct client *client)
{
    struct gb_kv_response answer;
    for (unsigned ms = 0; !client->answered; ms++) {
        assert_true(ms < 2 * TIMEOUT_MS);
        step(scene);
    }
    assert_int_equal(gb_call_decode_response(&answer, gb_codec_slice(&client->call.response),
                                             &scene->world->scratch),
                     0);
    return answer;
}

uint64_t expect_ok(struct scene *scene, const struct client *client)
{
    const struct gb_kv_response answer = await(scene, client);
    assert_int_equal(answer.status, GOBLIN_OK);
    return answer.latest_version;
}

void expect_read(struct scene *scene, const struct client *client, struct goblin_slice value)
{
    const struct gb_kv_response answer = await(scene, client);
    assert_int_equal(answer.status, GOBLIN_OK);
    assert_true(gb_codec_equal(answer.results[0].value, value));
}

/* ---- scenes -------------------------------------------------------------------------------- */

enum variant { PLAIN, LEASES, OLD_FOUNDERS, COLD, LONG_JOURNALS };

static int create(void **state, unsigned voters, enum variant variant)
{
    struct scene *scene = *state = calloc(1, sizeof(*scene));
    assert_non_null(scene);
    scene->world = world_create(
        &(struct clustersim_options){.seed = 1, .old_founders = variant == OLD_FOUNDERS},
        &scene->result, voters);
    scene->world->node.lease_reads = variant == LEASES;
    scene->world->cold = variant == COLD;
    if (variant == LONG_JOURNALS) {
        scene->world->node.journal_entries = 16384;
        scene->world->node.retained_bytes = 2 * scene->world->node.journal_bytes;
    }
    struct machine *machines = scene->world->machines;
    for (unsigned i = 0; i < voters; i++) {
        machine_start(&machines[i]);
    }
    (void)expect_ok(scene, begin_put(scene, &machines[0], OLD));
    pass_time(scene, WORLD_ELECTION_MS);
    uint64_t leader = machines[0].node->leader;
    scene->leader = &machines[leader - 1];
    scene->follower = &machines[leader % voters];
    scene->other = &machines[(leader + 1) % voters];
    return 0;
}

int of_two(void **state)
{
    return create(state, 2, PLAIN);
}

int of_three(void **state)
{
    return create(state, 3, PLAIN);
}

int of_three_cold(void **state)
{
    return create(state, 3, COLD);
}

int of_three_upgraded(void **state)
{
    return create(state, 3, OLD_FOUNDERS);
}

int of_three_with_long_journals(void **state)
{
    return create(state, 3, LONG_JOURNALS);
}

int of_four(void **state)
{
    return create(state, 4, PLAIN);
}

int of_five(void **state)
{
    return create(state, 5, PLAIN);
}

int with_leases(void **state)
{
    return create(state, 3, LEASES);
}

int destroy(void **state)
{
    struct scene *scene = *state;
    assert_string_equal(scene->result.why, "");
    world_destroy(scene->world);
    free(scene);
    return 0;
}
