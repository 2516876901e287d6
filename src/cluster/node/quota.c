/*
 * Raises the quota to the capacity of the smallest member, at the leader. The quota never falls
 * (ADR 39).
 */
#include <errno.h>

#include "base/bits.h"
#include "cluster/node/consensus.h"

bool gb_quota_check(struct gb_node *node, const struct gb_quota *quota)
{
    return gb_node_check(node, gb_quota_fits(quota, &node->options.capacity) ? 0 : -ENOSPC,
                         "this node has less memory or disk than the cluster's quota needs: give "
                         "it more with 'goblin cluster resize' and 'serve --memory'; joining");
}

/* Returns the smallest capacity that the members offer, or zero unless all have recently reported
 * that they are ready. */
static struct gb_quota smallest_offer(const struct gb_node *node)
{
    struct gb_quota smallest = node->options.offered;
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        if (id == node->id) {
            continue;
        }
        const struct gb_member_report *report = gb_reports_current(node, id);
        if (report == NULL || !report->ready) {
            return (struct gb_quota){0, 0};
        }
        smallest.keys = gb_min(smallest.keys, report->offered.keys);
        smallest.bytes = gb_min(smallest.bytes, report->offered.bytes);
    }
    return smallest;
}

void gb_quota_tick(struct gb_node *node)
{
    const struct gb_quota *quota = &node->applied.quota;
    /* The quota can rise only if this leader offers more, and no quota or membership change is
     * pending. */
    if (!gb_node_leads(node) || gb_quota_fits(&node->options.offered, quota) ||
        node->leading.quota_index > node->applied.index || gb_consensus_is_changing(node)) {
        return;
    }
    const struct gb_quota smallest = smallest_offer(node);
    if (gb_quota_fits(&smallest, quota) || !gb_propose_can_evaluate(node)) {
        return;
    }
    const struct gb_quota raised = {gb_max(smallest.keys, quota->keys),
                                    gb_max(smallest.bytes, quota->bytes)};
    struct gb_outbuf payload = {.data = NULL};
    gb_effect_encode_quota(&payload, &raised);
    if (!payload.failed) {
        gb_propose_close_entry(node);
        node->leading.quota_index = node->journal.last + 1;
        gb_node_log(node, GOBLIN_LOG_INFO, "raising the quota to %llu keys and %llu bytes",
                    (unsigned long long)raised.keys, (unsigned long long)raised.bytes);
        gb_consensus_submit(node, GB_ENTRY_QUOTA, gb_codec_slice(&payload));
    }
    gb_codec_free(&payload);
}
