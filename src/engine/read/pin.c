/* Creates and frees pins (pin.h). Requests through a pin start in get.c. */
#include "engine/read/pin.h"

#include <stdlib.h>
#include <string.h>

#include <goblin/peek.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/segment_hold.h"
#include "engine/util/memory_shares.h"

/* Returns extent `number` of the pinned value. A contiguous value counts as one extent. */
static struct gb_extent extent_of(const struct goblin_pin *pin, uint32_t number)
{
    const struct gb_item *item = pin->item;
    struct gb_extent extent = {
        .place = pin->place, .len = gb_item_size(item), .generation = pin->generation};
    if (gb_item_form(item) == GB_FORM_EXTENTS) {
        const unsigned char *list = gb_item_side(item) + GB_EXTENTS_HEADER;
        int rc = gb_extent_decode(&extent, list + (size_t)number * GB_EXTENT_SIZE);
        GB_ASSERT(rc == 0);
    }
    return extent;
}

/* Adds the pin to, or removes it from, the pin count of each segment that holds the value. */
static void count_pin(struct goblin *store, const struct goblin_pin *pin, bool add)
{
    for (uint32_t i = 0; pin->on_disk && i < pin->extent_count; i++) {
        struct gb_extent extent = extent_of(pin, i);
        gb_segment_count_pin(gb_segment_at(&store->segments, extent.place), extent.generation, add);
    }
}

/* Charges a copy of `bytes` to the memory budget. Returns `bytes`, or 0 if copies have used up
 * their share. */
static uint32_t charge_memory(struct goblin *store, uint32_t bytes)
{
    uint64_t pinned = atomic_fetch_add(&store->pinned_bytes, bytes) + bytes;
    if (pinned > gb_memory_share(GB_MEMORY_PIN_COPIES, store->budget.total)) {
        atomic_fetch_sub(&store->pinned_bytes, bytes);
        return 0;
    }
    gb_budget_charge(store, GB_ACCOUNT_READ, bytes);
    return bytes;
}

static void refund_memory(struct goblin *store, uint32_t bytes)
{
    if (bytes > 0) {
        GB_DEV_ASSERT(atomic_load(&store->pinned_bytes) >= bytes);
        gb_budget_refund(store, GB_ACCOUNT_READ, bytes);
        atomic_fetch_sub(&store->pinned_bytes, bytes);
    }
}

int gb_pin_create(struct goblin_pin **out, struct goblin *store, const struct goblin_pin *state,
                  const struct gb_item *item)
{
    bool on_disk = state->place > GB_PLACE_RAM_READ;
    uint32_t copied = on_disk ? 0 : charge_memory(store, gb_item_resident(item));
    const struct gb_shape shape = gb_shape_of(item, copied);
    struct goblin_pin *pin = malloc(sizeof(*pin) + gb_shape_footprint(&shape));
    if (pin == NULL) {
        refund_memory(store, copied);
        return -ENOMEM;
    }
    *pin = *state;
    pin->copied_bytes = copied;
    pin->on_disk = on_disk;
    pin->restores = atomic_load(&store->segments.restores);
    atomic_init(&pin->owners, 1);
    pin->item = (struct gb_item *)(void *)(pin + 1);
    gb_item_copy(pin->item, item, &shape);
    atomic_init(&pin->item->place, state->place);
    count_pin(store, pin, true);
    *out = pin;
    return GOBLIN_OK;
}

int goblin_pin(struct goblin_reader *reader, const struct goblin_request *request,
               struct goblin_pin **out)
{
    /* Find the request's get. A pin may be taken only from inside its on_chunk. */
    const struct gb_get *get = reader->active;
    while (get != NULL && !(get->request == request && get->in_callback)) {
        get = get->next;
    }
    if (get == NULL) {
        return -EINVAL;
    }
    const struct goblin_pin state = {
        .info = get->info,
        .place = get->place,
        .sequence = get->sequence,
        .generation = get->generation,
        .extent_count = get->extent_count,
    };
    return gb_pin_create(out, reader->store, &state, get->item);
}

struct goblin_pin *goblin_pin_share(struct goblin_pin *pin)
{
    if (pin != NULL) {
        atomic_fetch_add(&pin->owners, 1);
    }
    return pin;
}

void goblin_unpin(struct goblin_reader *reader, struct goblin_pin *pin)
{
    if (pin != NULL && atomic_fetch_sub(&pin->owners, 1) == 1) {
        count_pin(reader->store, pin, false);
        refund_memory(reader->store, pin->copied_bytes);
        free(pin);
    }
}

bool gb_pin_matches(const struct goblin_pin *pin, const struct gb_get *get, bool exactly)
{
    return exactly ? get->sequence == pin->sequence
                   : get->info.version == pin->info.version && get->info.size == pin->info.size &&
                         get->info.meta_len == pin->info.meta_len;
}

bool gb_pin_hold_segments(const struct goblin_pin *pin, struct gb_get *get)
{
    struct gb_segments *segments = &get->reader->store->segments;
    /* Skip the extents before the range. A request for the metadata, or from offset 0, reads from
     * the start of the payload. */
    uint64_t from = get->want_meta || get->start == get->meta_len ? 0 : get->start;
    uint32_t first = 0;
    for (uint64_t end = extent_of(pin, 0).len; end <= from && first + 1 < pin->extent_count;) {
        end += extent_of(pin, ++first).len;
    }
    for (uint32_t i = first; i < pin->extent_count; i++) {
        struct gb_extent extent = extent_of(pin, i);
        if (!gb_segments_add_reader(segments, gb_segment_at(segments, extent.place),
                                    extent.generation, pin->restores)) {
            while (i-- > first) {
                atomic_fetch_sub(&gb_segment_at(segments, extent_of(pin, i).place)->readers, 1);
            }
            return false;
        }
    }
    get->first_extent = first;
    return true;
}
