/*
 * Creates and destroys a node, dispatches its events, runs its ticks, tracks whether it leads, and
 * reports its status. gb_node_tick shows the order in which the other files run.
 */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/rng.h"
#include "cluster/node/consensus.h"
#include "cluster/node/export.h"
#include "cluster/node/fetch.h"

void gb_node_log(struct gb_node *node, enum goblin_log_level level, const char *format, ...)
{
    char text[384];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    node->options.host.log(node->options.host.arg, level, text, false);
}

bool gb_node_check(struct gb_node *node, int rc, const char *what)
{
    if (rc < 0 && !node->failed) {
        char text[256];
        (void)snprintf(text, sizeof(text), "%s failed: %s", what, goblin_strerror(rc));
        node->failed = true;
        gb_apply_set_ready(node, false);
        node->options.host.log(node->options.host.arg, GOBLIN_LOG_ERROR, text, true);
    }
    return !node->failed;
}

void gb_node_send(struct gb_node *node, uint64_t to, const struct gb_message *message)
{
    unsigned char header[GB_MESSAGE_HEADER];
    GB_ASSERT(to != node->id);
    gb_message_encode_header(header, message);
    if (!node->failed) {
        node->options.host.send(node->options.host.arg, to,
                                (struct goblin_slice){header, sizeof(header)}, message->body);
    }
}

/* ---- leadership ----------------------------------------------------------------------------- */

struct gb_follower_state *gb_node_peer(struct gb_node *node, uint64_t id)
{
    for (unsigned i = 0; i < node->leading.peer_count; i++) {
        if (node->leading.peers[i].id == id) {
            return &node->leading.peers[i];
        }
    }
    return NULL;
}

/* Makes the leader's list of peers match the current members. */
static void update_peers(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    for (unsigned i = leading->peer_count; i > 0; i--) {
        if (gb_effect_find_member(&node->members, leading->peers[i - 1].id) == NULL) {
            leading->peers[i - 1] = leading->peers[--leading->peer_count];
        }
    }
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        if (id != node->id && gb_node_peer(node, id) == NULL) {
            GB_DEV_ASSERT(leading->peer_count < GB_KV_MEMBERS_MAX);
            leading->peers[leading->peer_count++] = (struct gb_follower_state){.id = id};
        }
    }
}

/* Discards the leader's state, including the open entry. Calls in that entry stay queued:
 * gb_route_complete_writes will find that another leader has used their index, and requeue them. */
static void stop_leading(struct gb_node *node)
{
    gb_node_log(node, GOBLIN_LOG_INFO, "no longer the leader of term %llu",
                (unsigned long long)node->leading.term);
    gb_read_revoke_lease(node);
    gb_overlay_drop(&node->overlay, UINT64_MAX);
    gb_codec_free(&node->leading.open_entry);
    node->leading = (struct gb_leading){.term = 0};
    node->reads.confirmed = 0;
    node->leader_heard_ms = node->now_ms;
}

void gb_node_update_role(struct gb_node *node)
{
    /* The term in which this node leads, or 0. */
    uint64_t term = gb_consensus_role(node) == GB_KV_LEADER ? node->journal.head.term : 0;
    if (gb_node_leads(node) && node->leading.term != term) {
        stop_leading(node);
    }
    if (term != 0 && !gb_node_leads(node)) {
        node->leading.term = term;
        node->leading.since_ms = node->now_ms;
        node->leading.time_term = gb_clock_last_term(node);
        node->counts.elections++;
        node->leading.first_read_id = gb_read_request_id(node);
        gb_node_log(node, GOBLIN_LOG_INFO, "elected leader of term %llu", (unsigned long long)term);
    }
    if (term != 0) {
        update_peers(node);
    }
    if (node->leader != 0) {
        node->counts.last_leader = node->leader;
    }
    if (node->view->leader != node->leader) {
        gb_apply_publish_quota(node);
        node->view->leader = node->leader;
        node->view->leads = node->leader == node->id;
    }
}

/* ---- creation and destruction --------------------------------------------------------------- */

/* Runs before each change of an object in the data store. */
static void on_data_change(void *arg, const struct gb_effect *effect)
{
    struct gb_node *node = arg;
    gb_repair_changed(node, effect);
    gb_backup_source_changed(node, effect);
    gb_export_changed(&node->copy_export, effect);
    gb_export_changed(&node->backup_export, effect);
    gb_fetch_changed(node, effect);
    if (node->ready) {
        node->options.host.changed(node->options.host.arg, effect);
    }
}

/* Loads the journal and the roster, checks that the node can hold the quota, and computes the data
 * store's totals. */
static int open_stores(struct gb_node *node, struct goblin_error *error)
{
    const struct gb_node_options *options = &node->options;
    int rc = gb_journal_init(&node->journal, options->journal, options->window_bytes);
    node->journal.wait = options->host.wait_for_disk;
    node->journal.wait_arg = options->host.arg;
    if (rc >= 0) {
        rc = gb_roster_load(&node->roster, &node->journal);
    }
    if (rc == GOBLIN_ECORRUPT) {
        return gb_explain_fail(error, rc, GB_NODE_JOURNAL_DAMAGED);
    }
    if (rc < 0) {
        return gb_explain_fail(error, rc, "opening the journal: %s", goblin_strerror(rc));
    }
    const struct gb_quota *quota = &node->journal.head.snapshot.quota;
    if (!gb_quota_fits(quota, &options->capacity)) {
        return gb_explain_fail(error, GOBLIN_EOPTION,
                               "the cluster's quota is %llu keys and %llu bytes, but this node's "
                               "memory and disk hold only %llu keys and %llu bytes",
                               (unsigned long long)quota->keys, (unsigned long long)quota->bytes,
                               (unsigned long long)options->capacity.keys,
                               (unsigned long long)options->capacity.bytes);
    }
    rc = gb_data_init(&node->data, options->data);
    node->data.on_change = on_data_change;
    node->data.arg = node;
    if (rc < 0) {
        return gb_explain_fail(error, rc, "reading the data: %s", goblin_strerror(rc));
    }
    return 0;
}

int gb_node_create(struct gb_node **out, const struct gb_node_options *options,
                   struct goblin_error *error)
{
    struct gb_node *node = calloc(1, sizeof(*node));
    if (node == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    node->options = *options;
    node->view = options->view;
    gb_node_set_time(node, options->now_ms, options->wall_ms);
    gb_jobs_init(node);
    int rc = open_stores(node, error);
    if (rc == 0) {
        node->id = node->journal.head.id;
        node->next_id = (gb_rng_mix(options->seed + 1) >> 2) + 1;
        node->leader_heard_ms = node->now_ms - options->election_ms;
        node->damaged = node->journal.head.data_is_empty;
        node->health.quorum_ms = node->now_ms;
        gb_read_init(node);
        gb_timeouts_init(node);
        gb_clock_init(node);
        gb_copy_receive_init(node);
        gb_retain_init(node);
        gb_apply_rewind(node);
        gb_consensus_start(node);
        gb_contacts_init(node);
        gb_log_gap_init(node);
        if (node->failed) {
            rc = gb_explain_fail(error, -EIO, "the node cannot start: see its log");
        } else {
            rc = 0;
        }
    }
    if (rc < 0) {
        gb_node_destroy(node);
        return rc;
    }
    *out = node;
    return GOBLIN_OK;
}

void gb_node_destroy(struct gb_node *node)
{
    if (node == NULL) {
        return;
    }
    gb_apply_set_ready(node, false);
    gb_read_revoke_lease(node);
    gb_route_expire(node, INT64_MAX);
    GB_DEV_ASSERT(node->remote_bytes == 0);
    gb_jobs_fini(node);
    gb_consensus_stop(node);
    gb_overlay_fini(&node->overlay);
    gb_data_fini(&node->data);
    gb_journal_fini(&node->journal);
    gb_call_scratch_free(&node->scratch);
    gb_codec_free(&node->leading.open_entry);
    gb_codec_free(&node->backup.omitted);
    gb_codec_free(&node->body);
    free(node);
}

/* ---- events -------------------------------------------------------------------------------- */

void gb_node_set_time(struct gb_node *node, int64_t now_ms, int64_t wall_ms)
{
    node->now_ms = now_ms;
    /* Clamp the wall clock, so that adding GB_KV_TTL_MS_MAX stays below GB_TIME_MS_MAX. */
    node->wall_ms = wall_ms < 0 ? 0 : (int64_t)gb_min((uint64_t)wall_ms, GB_TIME_MS_MAX / 2);
}

bool gb_node_on_greeting(struct gb_node *node, const struct gb_sender *from)
{
    if (from->id == node->id || from->id == 0 || node->failed) {
        return false;
    }
    bool admitted = gb_contacts_admit(node, from);
    node->contacts.send_at_ms = 0;
    gb_reports_on_greeting(node, from->id);
    return admitted;
}

void gb_node_receive_partial(struct gb_node *node, const struct gb_sender *from)
{
    if (!node->failed && gb_contacts_admit(node, from) && gb_contacts_exclusion(node) == NULL) {
        gb_consensus_receive_partial(node, from->id);
    }
}

bool gb_node_receive(struct gb_node *node, const struct gb_sender *sender,
                     struct goblin_slice bytes)
{
    uint64_t from = sender->id;
    struct gb_message message;
    if (!gb_message_decode(&message, bytes) || from == node->id || from == 0) {
        return false;
    }
    if (node->failed) {
        return true;
    }
    /* A roster is always handled, since it can correct this node's view of the sender. Other
     * messages are ignored if either node is excluded. The ranges follow enum gb_message_type. */
    bool admitted = gb_contacts_admit(node, sender);
    if (message.type == GB_MESSAGE_ROSTER) {
        gb_contacts_receive(node, sender, &message);
    } else if (!admitted || gb_contacts_exclusion(node) != NULL) {
        return true;
    } else if (message.type == GB_MESSAGE_REPORT) {
        gb_reports_receive(node, from, &message);
    } else if (message.type <= GB_MESSAGE_TAKE_OVER) {
        gb_consensus_receive(node, from, &message);
    } else if (message.type <= GB_MESSAGE_READ_INDEX) {
        gb_read_receive(node, from, &message);
    } else if (message.type <= GB_MESSAGE_FORWARDED) {
        gb_route_receive(node, from, &message);
    } else if (message.type == GB_MESSAGE_COPY) {
        gb_copy_on_chunk(node, from, &message);
    } else if (message.type <= GB_MESSAGE_COPIED) {
        gb_copy_send_on_message(node, from, &message);
    } else {
        gb_repair_receive(node, from, &message);
    }
    return true;
}

void gb_node_call(struct gb_node *node, struct gb_call *call)
{
    call->deadline_ms = node->now_ms + call->timeout_ms;
    if (gb_health_is_withdrawn(node)) {
        gb_route_respond_status(node, call, GB_KV_EUNAVAILABLE);
    } else if (gb_call_only_reads(call->kind)) {
        gb_read_call(node, call);
    } else if (call->kind != GB_CALL_ADMIN || !gb_members_call_locally(node, call)) {
        gb_route_enqueue(node, call);
    }
}

void gb_node_synced(struct gb_node *node, enum gb_node_store store, int result)
{
    if (store == GB_NODE_DATA) {
        if (gb_node_check(node, result, "syncing the data")) {
            gb_apply_synced(node);
        }
        return;
    }
    GB_ASSERT(node->journal_syncing);
    node->journal_syncing = false;
    node->journal_sync_ms = node->now_ms;
    /* Only now may the entries be acknowledged, or counted towards a commit (Raft thesis, section
     * 3.8). */
    if (gb_node_check(node, result, "syncing the journal") &&
        node->journal_sync_to > node->journal.synced) {
        node->journal.synced = node->journal_sync_to;
        gb_consensus_persisted(node, node->journal.synced);
    }
}

/* Starts a sync of the journal if entries are unsynced or the clock's offset must be saved. An idle
 * journal instead records how far it is synced, so that later damage to its last entries is not
 * mistaken for a torn write (ADR 27). */
static void sync_journal(struct gb_node *node)
{
    struct gb_journal *journal = &node->journal;
    if (node->journal_syncing || node->failed) {
        return;
    }
    bool due = journal->synced < journal->last || gb_clock_has_stepped(node);
    if (!due && journal->marked < journal->synced &&
        node->now_ms - node->journal_sync_ms >= gb_node_heartbeat_ms(node)) {
        due = gb_node_check(node, gb_journal_mark_synced(journal), "writing the journal");
    }
    if (due) {
        gb_clock_save(node);
        node->journal_syncing = true;
        node->journal_sync_to = node->journal.last;
        node->journal_sync_ms = node->now_ms;
        node->counts.journal_syncs++;
        node->options.host.sync(node->options.host.arg, GB_NODE_JOURNAL);
    }
}

/* Frees the scratch buffers that a long value or request has enlarged. */
static void release_buffers(struct gb_node *node)
{
    gb_codec_reset(&node->body);
    gb_codec_reset(&node->journal.buffer);
    gb_codec_reset(&node->data.buffer);
    gb_codec_reset(&node->scratch.conditions);
    gb_codec_reset(&node->scratch.items);
}

/* Sends entries and copies, and serves reads. Returns whether work remains that the next tick can
 * do at once. */
static bool replicate_and_serve(struct gb_node *node)
{
    /* New entries are sent while the leader's own sync runs (Raft thesis, section 10.2.1). */
    const bool more_entries = gb_replicate_tick(node);
    gb_read_tick(node);
    const bool more_reads = gb_serve_tick(node);
    const bool more_fetches = gb_fetch_tick(node);
    const bool more_to_retain = gb_retain_tick(node);
    gb_copy_receive_tick(node);
    const bool more_to_copy = gb_copy_send_tick(node);
    return more_entries || more_reads || more_fetches || more_to_retain || more_to_copy;
}

bool gb_node_tick(struct gb_node *node)
{
    if (node->now_ms - node->expired_ms >= GB_NODE_TICK_MS) {
        node->expired_ms = node->now_ms;
        gb_route_expire(node, node->now_ms);
    }
    if (node->failed) {
        return false;
    }
    /* Start to sync the entries just received, so that the disk works while this tick applies. */
    sync_journal(node);
    /* Run the timers, and update the node's health and clock. */
    gb_journal_outage_tick(node);
    gb_data_outage_tick(node);
    if (node->log_gap.is_estimate) {
        gb_log_gap_update(node);
    }
    gb_consensus_tick(node);
    gb_contacts_tick(node);
    gb_timeouts_tick(node);
    gb_health_tick(node);
    gb_clock_compare_wall(node);
    gb_clock_publish(node);
    /* Apply committed entries, and respond to the calls that waited for them. */
    bool more = gb_apply_tick(node);
    if (gb_repair_tick(node)) {
        more = true;
    }
    release_buffers(node);
    gb_route_complete_writes(node);
    gb_members_tick(node);
    gb_lag_tick(node);
    /* Send reports, and evaluate or forward new calls. */
    gb_reports_tick(node);
    gb_quota_tick(node);
    gb_parts_admit(node);
    if (gb_route_tick(node)) {
        more = true;
    }
    gb_propose_tick(node);
    sync_journal(node);
    if (replicate_and_serve(node)) {
        more = true;
    }
    release_buffers(node);
    GB_ASSERT(node->failed || (node->journal.head.snapshot.index <= node->applied.index &&
                               node->applied.index <= node->journal.last &&
                               node->journal.synced <= node->journal.last));
    GB_DEV_ASSERT(!(node->ready && node->damaged));
    GB_DEV_ASSERT(!node->leading.evaluating || (gb_node_leads(node) && node->ready));
    return more && !node->failed;
}

void gb_node_retire(struct gb_node *node)
{
    node->retiring = true;
}

/* Fills in the members and, at a leader, their progress. A damaged node applies nothing, so it
 * lists the latest members in its log. A removed node omits itself. */
static void describe_members(const struct gb_node *node, struct gb_kv_status *status)
{
    const struct gb_kv_members *members = node->damaged ? &node->members : &node->applied.members;
    status->members.count = 0;
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].id != node->id || node->health.state != GB_HEALTH_REMOVED) {
            status->members.list[status->members.count++] = members->list[i];
        }
    }
    for (unsigned i = 0; i < status->members.count && gb_node_leads(node); i++) {
        uint64_t id = status->members.list[i].id;
        status->match_index[i] =
            gb_contacts_is_excluded(node, id) ? 0 : gb_consensus_match(node, id);
        status->member_ready[i] = id == node->id && gb_lag_can_serve(node);
        for (unsigned j = 0; j < node->leading.peer_count; j++) {
            const struct gb_follower_state *peer = &node->leading.peers[j];
            if (peer->id == id && peer->ready && gb_read_is_live(node, peer)) {
                status->member_ready[i] = true;
            }
        }
        const struct gb_member_report *report = gb_reports_current(node, id);
        if (report != NULL && !report->ready) {
            status->member_ready[i] = false;
        }
    }
}

bool gb_node_has_live_leader(const struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    return node->health.state == GB_HEALTH_GOOD &&
           (gb_node_leads(node) ||
            (node->now_ms - node->leader_heard_ms < (int64_t)node->options.election_ms &&
             host->is_connected(host->arg, node->leader)));
}

void gb_node_status(const struct gb_node *node, struct gb_kv_status *status)
{
    bool has_leader = gb_node_has_live_leader(node);
    *status = node->counts;
    status->cluster_id = node->journal.head.cluster_id;
    status->id = node->id;
    status->leader = has_leader ? node->leader : 0;
    /* A leader without a majority, and a withdrawn node, report themselves as followers. */
    status->role = (gb_node_leads(node) && !has_leader) || gb_health_is_withdrawn(node)
                       ? GB_KV_FOLLOWER
                       : gb_consensus_role(node);
    status->ready = gb_lag_can_serve(node) && status->leader != 0;
    status->withdrawn = gb_health_is_withdrawn(node);
    status->stalled = node->health.state == GB_HEALTH_STALLED;
    status->route_version = node->view->route_version;
    describe_members(node, status);
    status->term = node->journal.head.term;
    status->commit_index = node->commit;
    status->applied_index = node->applied.index;
    status->floor_index = node->journal.head.snapshot.index;
    status->first_index = gb_journal_oldest(&node->journal);
    status->last_index = node->journal.last;
    status->last_term = gb_journal_term(&node->journal, node->journal.last);
    status->version = node->applied.state.version;
    status->journal_bytes = node->journal.bytes + node->journal.archive.bytes;
    status->keys = node->data.totals.keys - node->data.internal.keys;
    status->bytes = node->data.totals.bytes - node->data.internal.bytes;
    status->key_bytes = node->data.totals.key_bytes - node->data.internal.key_bytes;
    status->refused_quota += node->view->quota.refusals;
    status->stored_answers = node->data.internal.keys;
    status->quota_keys = node->applied.quota.keys;
    status->quota_bytes = node->applied.quota.bytes;
    status->quota_key_bytes = node->applied.quota.keys * GB_QUOTA_KEY_BYTES;
    status->max_value_bytes = gb_parts_max_value(node);
    status->effects_max_bytes = gb_parts_max_effects(node);
    status->copying = node->damaged || node->copy_in.id != 0;
    status->damaged_values = node->view->repairs.damaged;
    status->complete = !status->copying && status->damaged_values == 0 &&
                       gb_contacts_exclusion(node) == NULL && !gb_log_gap_exists(node);
    gb_reports_describe(node, status);
}
