/* Simulated clients: each has one job at a time, sends it to any node, and notes what it sees. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "clustersim/world.h"

#define KEYS_AT_ONCE 2u
#define OPS_PER_KEY  40u
#define ACCOUNTS     3u
#define BALANCE      1000u /* of all accounts together */
#define PART_BYTES   3000u
#define UPLOADS_MAX  3u
#define DEADLINE_MS  WORLD_ELECTION_MS
#define TIMEOUT_MS   (4 * WORLD_ELECTION_MS)

static const struct goblin_slice accounts[ACCOUNTS] = {{"a0", 2}, {"a1", 2}, {"a2", 2}};

/* ---- jobs ---------------------------------------------------------------------------------- */

static void draw_key_job(struct world *world, struct client *client)
{
    while (world->started[world->key] >= OPS_PER_KEY && world->key + KEYS_AT_ONCE < WORLD_KEYS) {
        world->key++;
    }
    client->key = world->key + (unsigned)world_below(world, KEYS_AT_ONCE);
    client->key = world->started[client->key] < OPS_PER_KEY ? client->key : world->key;
    GB_ASSERT(world->started[client->key] < OPS_PER_KEY);
    world->started[client->key]++;
    client->op = (struct history_op){
        .kind = (enum history_kind)(world_one_in(world, 3) ? 0 : world_below(world, 5)),
        .written = world_one_in(world, 8) ? 0 : ++world->last_value,
    };
    if (client->op.kind == HISTORY_REPLACE) {
        client->op.expected = world->last_seen[client->key].value;
        client->op.kind = client->op.expected != 0 ? HISTORY_REPLACE : HISTORY_CREATE;
        client->if_version = world->last_seen[client->key].version;
    }
    client->job = client->op.kind == HISTORY_READ && !world_one_in(world, 3) ? JOB_FENCE : JOB_KEY;
    if (client->op.kind == HISTORY_WRITE && client->op.written != 0 && world_one_in(world, 6)) {
        client->part.size = 4 + world_below(world, UINT64_C(6) * PART_BYTES);
    }
}

static void draw_job(struct world *world, struct client *client)
{
    uint64_t roll = world_below(world, 100);
    client->part = (struct gb_kv_part){.size = 0};
    client->uploads = 0;
    if (!world->rough && world->read_back < world->key) { /* a lost write would show here */
        client->job = JOB_KEY;
        client->key = world->read_back++;
        client->op = (struct history_op){.kind = HISTORY_READ};
    } else if (roll < 55) {
        draw_key_job(world, client);
    } else if (roll < 78) {
        timed_draw(world, client);
    } else if (roll < 85) {
        client->job = JOB_TRANSFER;
    } else if (roll < 93) {
        client->job = JOB_AUDIT;
    } else {
        client->job = roll < 97 || !world->rough ? JOB_EXPIRING : JOB_ADMIN;
    }
    client->busy = true;
    client->in_doubt = false;
    client->identified = world_one_in(world, 2) && client->part.size == 0;
    if (world->options.quota_keys != 0 && client != world->clients) {
        client->identified = false;
    }
    client->serial++;
    client->op.began = ++world->events;
    client->began_ms = world_real_ms(world);
}

static void end_job(struct world *world, struct client *client, bool done)
{
    client->busy = false;
    if (client->job > JOB_FENCE || (!done && !client->in_doubt)) {
        return;
    }
    struct history *history = &world->histories[client->key];
    client->op.ended = done ? ++world->events : HISTORY_NEVER;
    history->ops[history->count++] = client->op;
    if (!done) {
        world->result->unknown++;
    }
    if (client->op.kind == HISTORY_READ) {
        world->result->reads++;
    }
    if (done && client->op.kind != HISTORY_READ) {
        world->result->writes++;
        if (client->part.size != 0) {
            world->result->long_writes++;
        }
        world->last_write_ms = world->now_ms;
    }
}

/* ---- requests ------------------------------------------------------------------------------ */

struct draft {
    struct gb_kv_request request;
    struct gb_kv_op ops[ACCOUNTS + 1];
    char key[16];
    unsigned char value[PART_BYTES];
    struct ranges_draft range;
    size_t later_ops;             /* that follow in fragments of their own */
    struct gb_kv_condition guard; /* of the last fragment */
};

static struct goblin_slice key_of(char text[16], unsigned key)
{
    return (struct goblin_slice){text, (size_t)snprintf(text, 16, "k%u", key)};
}

/* A value is its object's flags. Its bytes begin with them, and the rest follows from them. */
static unsigned char byte_of(uint32_t value, uint64_t at)
{
    return (unsigned char)(at < 4 ? value >> 8 * at : (value + at) % 251);
}

static struct goblin_slice fill(struct draft *draft, uint32_t value, uint64_t offset, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        draft->value[i] = byte_of(value, offset + i);
    }
    return (struct goblin_slice){draft->value, len};
}

static enum goblin_condition condition_of(const struct history_op *op)
{
    if (op->kind == HISTORY_CREATE) {
        return GOBLIN_IF_ABSENT;
    }
    return op->kind == HISTORY_REPLACE ? GOBLIN_IF_VERSION : GOBLIN_ALWAYS;
}

static void draft_key(const struct client *client, struct draft *draft)
{
    const struct history_op *op = &client->op;
    const struct goblin_slice key = key_of(draft->key, client->key);
    struct gb_kv_op *ops = draft->ops;
    if (op->kind != HISTORY_WRITE) {
        *ops++ = (struct gb_kv_op){.kind = GB_KV_GET, .key = key, .options = GB_KV_WANT_VALUE};
    }
    if (op->kind != HISTORY_READ) {
        *ops++ = (struct gb_kv_op){
            .kind = op->written != 0 ? GB_KV_PUT : GB_KV_DELETE,
            .key = key,
            .value = client->part.size != 0
                         ? fill(draft, op->written, client->part.offset, client->part_len)
                         : fill(draft, op->written, 0, 4 + (size_t)op->written * 37 % 296),
            .flags = op->written,
            .condition = condition_of(op),
            .number = client->if_version,
        };
    }
    draft->request.op_count = (size_t)(ops - draft->ops);
}

static void draft_other(struct world *world, const struct client *client, struct draft *draft)
{
    struct gb_kv_op *ops = draft->ops;
    uint64_t from = world_below(world, ACCOUNTS);
    if (client->job == JOB_TRANSFER) {
        *ops++ = (struct gb_kv_op){.kind = GB_KV_PUT,
                                   .key = accounts[0],
                                   .value = {"1000", 4},
                                   .condition = GOBLIN_IF_ABSENT};
        *ops++ = (struct gb_kv_op){.kind = GB_KV_TRANSFER,
                                   .key = accounts[from],
                                   .value = accounts[(from + 1) % ACCOUNTS],
                                   .number = world_below(world, 200)};
    } else if (client->job == JOB_EXPIRING) {
        *ops++ = (struct gb_kv_op){.kind = world_one_in(world, 3) ? GB_KV_AMEND : GB_KV_PUT,
                                   .options = GB_KV_SET_TTL | GB_KV_NEW_VERSION,
                                   .key = key_of(draft->key, WORLD_KEYS + (unsigned)from),
                                   .ttl_ms = (int64_t)world_below(world, 300)};
    }
    for (unsigned i = 0; client->job == JOB_AUDIT && i < ACCOUNTS; i++) {
        *ops++ =
            (struct gb_kv_op){.kind = GB_KV_GET, .key = accounts[i], .options = GB_KV_WANT_VALUE};
    }
    draft->request.op_count = (size_t)(ops - draft->ops);
    draft->request.allow_stale = true;
}

static struct gb_kv_admin draw_admin(struct world *world)
{
    const struct machine *machine = &world->machines[world_below(world, WORLD_MACHINES)];
    const struct gb_kv_members *members = &world->latest.members;
    const struct gb_kv_member *member = gb_effect_find_member(members, machine->id);
    struct gb_kv_admin admin = {.kind = GB_KV_ADMIN_TRANSFER, .member = {.id = machine->id}};
    unsigned voters = 0;
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].voter) {
            voters++;
        }
    }
    (void)snprintf(admin.member.peer, sizeof(admin.member.peer), "node:%u", (unsigned)machine->id);
    if (!world->changes_members || world_one_in(world, 4)) {
        admin.kind = world_one_in(world, 2) ? GB_KV_ADMIN_TRANSFER : GB_KV_ADMIN_SNAPSHOT;
    } else if (member == NULL && !machine->member) {
        admin.kind = GB_KV_ADMIN_ADD;
    } else if (member != NULL && !member->voter && !world_one_in(world, 5)) {
        admin.kind = GB_KV_ADMIN_PROMOTE;
    } else if (member != NULL && (!member->voter || voters > (world->least_voters > 1 ? 3 : 1))) {
        admin.kind = world_one_in(world, 3) ? GB_KV_ADMIN_REMOVE : GB_KV_ADMIN_DEMOTE;
    }
    return admin;
}

/* Gives each further operation a fragment, and ends with one that has only a condition. */
static void next_fragment(struct gb_kv_request *fragment)
{
    struct draft *draft = fragment->fragments;
    fragment->ops += fragment->op_count;
    fragment->op_count = gb_min(draft->later_ops, 1);
    draft->later_ops -= fragment->op_count;
    if (fragment->op_count == 0) {
        fragment->conditions = &draft->guard;
        fragment->condition_count = 1;
        fragment->next_fragment = NULL;
    }
}

/* Turns a write into a request with fragments, as a large Redis transaction is. It also puts a key
 * that no client reads. Sometimes its last fragment fails, which must undo the write. */
static void draft_fragments(struct world *world, struct client *client, struct draft *draft)
{
    client->must_fail = world_one_in(world, 3);
    /* The longest values make an entry that copies and backups divide. */
    static const unsigned char zeros[4 * PART_BYTES];
    draft->ops[1] = (struct gb_kv_op){.kind = GB_KV_PUT,
                                      .key = GOBLIN_LITERAL("fragment"),
                                      .value = {zeros, world_below(world, sizeof(zeros))}};
    draft->later_ops = world->options.quota_keys == 0 ? 1 : 0;
    draft->guard =
        (struct gb_kv_condition){.kind = client->must_fail ? GB_KV_IF_PRESENT : GB_KV_IF_ABSENT,
                                 .key = GOBLIN_LITERAL("absent")};
    draft->request.next_fragment = next_fragment;
    draft->request.fragments = draft;
    draft->request.leader_only = true;
}

static void prepare_call(struct world *world, struct client *client)
{
    struct draft draft = {.request = {.timeout_ms = TIMEOUT_MS}};
    struct gb_kv_request *request = &draft.request;
    unsigned char name = (unsigned char)(client - world->clients);
    request->ops = draft.ops;
    request->allow_stale = world->options.plant == CLUSTERSIM_STALE_READ;
    request->leader_only = world_one_in(world, 4);
    request->known_version = request->allow_stale ? 0 : client->known_version;
    request->serial = client->serial;
    if (client->identified && world->options.plant != CLUSTERSIM_DOUBLE_APPLY) {
        request->client = (struct goblin_slice){&name, 1};
    }
    gb_call_fini(&client->call);
    client->call = (struct gb_call){.next = NULL};
    client->must_fail = false;
    if (client->job == JOB_FENCE) {
        gb_call_init_fence(&client->call, request);
    } else if (client->job == JOB_ADMIN) {
        const struct gb_kv_admin admin = draw_admin(world);
        world_trace(world, "admin %d of %llu", admin.kind, (unsigned long long)admin.member.id);
        GB_ASSERT(gb_call_init_admin(&client->call, &admin) == 0);
        client->call.timeout_ms = TIMEOUT_MS;
    } else if (client->part.size != 0) {
        if (client->part.upload == 0) {
            client->part.upload = ++world->events;
            client->part.offset = client->part_len = 0;
            client->uploads++;
        }
        draft_key(client, &draft);
        request->leader_only = false;
        if (client->part.offset + client->part_len == client->part.size && world_one_in(world, 3)) {
            draft_fragments(world, client, &draft);
        }
        GB_ASSERT(gb_call_init_part(&client->call, &client->part, request) == 0);
    } else {
        if (client->job == JOB_KEY) {
            draft_key(client, &draft);
        } else if (client->job >= JOB_LOCK) {
            request->op_count = timed_draft(client, world, draft.ops, draft.key);
        } else {
            draft_other(world, client, &draft);
        }
        ranges_draft(client, request, &draft.range);
        if (client->job == JOB_KEY && client->op.kind == HISTORY_WRITE && !client->identified &&
            world_one_in(world, 2)) {
            draft_fragments(world, client, &draft);
        }
        GB_ASSERT(gb_kv_check(request) == GOBLIN_OK && gb_call_init(&client->call, request) == 0);
    }
}

/* ---- answers ------------------------------------------------------------------------------- */

/* As a loop of the server does after a fence. */
static bool read_store(struct client *client)
{
    const struct machine *machine = client->at;
    char text[16];
    struct goblin_info info;
    if (machine->node == NULL) {
        return false;
    }
    const struct gb_view_mark mark = gb_view_mark(&machine->view);
    int rc = goblin_stat(machine->stores[GB_NODE_DATA], key_of(text, client->key), &info);
    client->op.seen = rc == GOBLIN_OK ? info.flags : 0;
    return gb_view_mark_is_valid(&machine->view, mark);
}

static void audit(struct world *world, const struct client *client,
                  const struct gb_kv_response *answer)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < answer->result_count; i++) {
        char text[24] = "";
        memcpy(text, answer->results[i].value.data, answer->results[i].value.len);
        sum += strtoull(text, NULL, 10);
    }
    if (sum != (answer->results[0].result == GOBLIN_OK ? BALANCE : 0)) {
        world_fail(world, "the accounts add up to %llu", (unsigned long long)sum);
    }
    if (answer->latest_version < client->call.known_version) {
        world_fail(world, "a stale read is older than the version that its client knew");
    }
}

static uint32_t value_of(struct world *world, const struct gb_kv_result *result)
{
    const unsigned char *bytes = result->value.data;
    if (result->skipped) { /* a range has left out a lost value */
        return result->info.flags;
    }
    for (size_t i = 0; i < result->value.len; i++) {
        if (bytes[i] != byte_of(result->info.flags, i)) {
            world_fail(world, "value %u has a wrong byte at %zu", result->info.flags, i);
            break;
        }
    }
    return gb_load_le32(bytes);
}

/* Whether a long value goes on, with its next part or from its start. */
static bool continues(struct world *world, struct client *client, int status)
{
    struct gb_kv_part *part = &client->part;
    part->offset += client->part_len;
    if (part->offset == part->size && status != -EAGAIN) {
        return false;
    }
    client->part_len = gb_min(part->size - part->offset, PART_BYTES);
    part->upload = status == GOBLIN_OK ? part->upload : 0;
    client->at = NULL;
    client->next_ms = world->now_ms + (int64_t)world_below(world, 3);
    if ((status != GOBLIN_OK && client->uploads == UPLOADS_MAX) ||
        (world->rough && world_one_in(world, 100))) {
        end_job(world, client, false);
    }
    return true;
}

/* A majority is healthy, so a ready node that is not disturbed owes a success in time. */
static void check_deadline(struct world *world, const struct client *client, int status)
{
    bool owed = world->calm && client->sent_ms > world->calm_since_ms && client->at != world->spare;
    bool refused = status == GB_KV_ENOTLEADER || status == GOBLIN_ETOOBIG ||
                   (status == -EINVAL && client->job == JOB_TRANSFER) ||
                   (status == -EAGAIN && client->part.size != 0) ||
                   ((status == -ENOSPC || status == -EBUSY) && world->options.quota_keys != 0);
    int64_t took_ms = world_real_ms(world) - client->sent_ms;
    if (status == -ENOSPC) {
        world->result->quota_refusals++;
    }
    if (owed && ((status < 0 && !refused) || (took_ms > DEADLINE_MS && client->part.size == 0))) {
        world_fail(world, "job %d got %d after %lld ms in calm times", client->job, status,
                   (long long)took_ms);
    }
}

static void take_results(struct world *world, struct client *client,
                         const struct gb_kv_response *answer)
{
    const struct gb_kv_result *result = answer->results;
    if (client->job == JOB_AUDIT) {
        audit(world, client, answer);
    } else if (client->job >= JOB_LOCK) {
        timed_take_answer(world, client, result);
    } else if (client->job == JOB_KEY && client->op.kind != HISTORY_WRITE) {
        client->op.seen = result->result == GOBLIN_OK ? value_of(world, result) : 0;
        world->last_seen[client->key].value = client->op.seen;
        world->last_seen[client->key].version = result->info.version;
    }
}

static void take_answer(struct world *world, struct client *client)
{
    struct gb_kv_response answer;
    GB_ASSERT(gb_call_decode_response(&answer, gb_codec_slice(&client->call.response),
                                      &world->scratch) == 0);
    check_deadline(world, client, answer.status);
    if (client->must_fail && answer.status == GOBLIN_OK) {
        world_fail(world, "a request has succeeded although its last fragment fails");
    }
    if (answer.status == GOBLIN_ECORRUPT &&
        (client->job != JOB_KEY || !damage_has_hit(world, client->key))) {
        world_fail(world, "job %d is told of damage that its keys do not have", client->job);
    }
    if (client->part.size != 0 && continues(world, client, answer.status)) {
        return;
    }
    bool done = answer.status == GOBLIN_OK && (client->job != JOB_FENCE || read_store(client));
    if (done && client->call.kind == GB_CALL_RANGE) {
        ranges_take_answer(world, client, &answer);
    }
    if (done) {
        take_results(world, client, &answer);
    }
    client->known_version = gb_max(client->known_version, answer.latest_version);
    if (answer.status == GB_KV_EUNKNOWN) {
        client->in_doubt = true;
    }
    client->at = NULL;
    client->next_ms = world->now_ms + (int64_t)world_below(world, 12);
    if (!done && client->in_doubt && client->identified &&
        (client->job == JOB_KEY || client->job >= JOB_LOCK)) {
        world->result->retries++;
    } else {
        end_job(world, client, done);
    }
}

void client_step(struct world *world, struct client *client)
{
    if (client->at != NULL && client->answered) {
        take_answer(world, client);
    }
    struct machine *machine = &world->machines[world_below(world, WORLD_MACHINES)];
    if (client->at != NULL || world->now_ms < client->next_ms || machine->node == NULL ||
        machine->up_at_ms > world->now_ms || !machine->member ||
        (!world->rough && !world_serves(world, machine))) {
        return;
    }
    if (!client->busy) {
        draw_job(world, client);
    }
    if (world->options.plant == CLUSTERSIM_LOST_WRITE && client->job == JOB_KEY &&
        client->op.kind == HISTORY_WRITE && world_one_in(world, 20)) {
        end_job(world, client, true);
        return;
    }
    prepare_call(world, client);
    machine_set_time(machine);
    client->at = machine;
    client->sent_ms = world_real_ms(world);
    client->answered =
        client->job == JOB_FENCE &&
        gb_view_satisfies_fence(&machine->view, &client->call, machine->node->now_ms);
    if (client->answered) {
        world->result->lease_reads++;
        gb_call_set_status(&client->call, GOBLIN_OK);
    } else {
        machine->has_events = true;
        gb_node_call(machine->node, &client->call);
    }
}

void client_give_up(struct world *world, struct client *client)
{
    if (client->at != NULL && client->op.kind != HISTORY_READ) {
        client->in_doubt = true;
    }
    if (client->busy) {
        end_job(world, client, false);
    }
}
