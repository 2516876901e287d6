/* Borrows memory for the copies of long values: see margin.h. */
#include "base/bits.h"
#include "cluster/host/node_host.h"

#define LONG_BYTES     (640 * GB_KIB)
#define NEEDED_MS      60000
#define RETRY_MS       100
#define LOAN_BYTES_MAX (32 * GB_MIB)
#define STEP_BYTES     GB_MIB /* which the store frees within a millisecond or two */
#define TICK_BYTES     (GB_KV_BYTES_MAX + 2 * GB_MIB) /* for the keys that one tick may add */

void gb_margin_notice(struct gb_margin *margin, uint64_t bytes)
{
    if (bytes > LONG_BYTES) {
        margin->needed_until_ms = gb_node_host_now_ms() + NEEDED_MS;
    }
}

void gb_margin_tick(struct gb_cluster *cluster, int64_t now_ms)
{
    const struct gb_kv_status *status = &cluster->status;
    struct gb_margin *margin = &cluster->margin;
    uint64_t for_keys = (status->keys + 2 * status->stored_answers) * GB_LAYOUT_KEY_OVERHEAD +
                        status->key_bytes + TICK_BYTES;
    uint64_t unused = cluster->plan.key_bytes - gb_min(cluster->plan.key_bytes, for_keys);
    /* A larger node has planned for those copies, and its watchers need the same loan. */
    bool is_small = gb_layout_is_small(&cluster->plan);
    uint64_t wanted =
        is_small && now_ms < margin->needed_until_ms ? gb_min(unused, LOAN_BYTES_MAX) : 0;
    wanted = gb_align_down(wanted, STEP_BYTES);
    if (wanted < margin->bytes) {
        goblin_return_memory(cluster->data, margin->bytes - wanted);
        margin->bytes = wanted;
    } else if (wanted > margin->bytes && now_ms >= margin->retry_at_ms) {
        bool is_lent = goblin_borrow_margin(cluster->data, STEP_BYTES) >= 0;
        margin->bytes += is_lent ? STEP_BYTES : 0;
        margin->retry_at_ms = now_ms + (is_lent ? 0 : RETRY_MS);
    }
}
