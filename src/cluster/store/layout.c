/* Computes how a node divides its disk and memory, and handles the size file: see layout.h. */
#include "cluster/store/layout.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/units.h"

#define NODE_SIZE_MIN   (128 * GB_MIB)
#define MEMORY_MIN      (64 * GB_MIB)
#define MEMORY_DEFAULT  (256 * GB_MIB)
#define MEMORY_MAX      (UINT64_C(1) << 40)
#define TEXT_BYTES      128u /* buffer for the size file */
/* The share of the journal's store that a leader fills with entries. A follower may use half as
 * much again, plus one entry. */
#define JOURNAL_PERCENT 35u
#define DATA_PERCENT    70u /* of a store; the rest is left for garbage collection */
#define INDEX_PERCENT   45u /* of the server's memory, for keys */
/* The memory assumed for a key of average length. */
#define KEY_MEMORY      (GB_LAYOUT_KEY_OVERHEAD + GB_QUOTA_KEY_BYTES)

static uint64_t clamp(uint64_t value, uint64_t min, uint64_t max)
{
    return gb_min(gb_max(value, min), max);
}

/* Derives the store options, limits and capacity from the plan's two sizes and the node's
 * memory. */
static void plan_stores(struct gb_layout_plan *plan, uint64_t memory_bytes)
{
    uint64_t journal_size = plan->journal_size_bytes;
    plan->journal = (struct goblin_options){
        .dirs = &plan->dirs[0],
        .dir_count = 1,
        .size_bytes = journal_size,
        .segment_bytes = journal_size >= 128 * GB_MIB ? 4 * GB_MIB : GB_MIB,
        .lanes = 1,
        .mode = GOBLIN_MODE_STORE,
        .memory_bytes = clamp(memory_bytes / 16, 8 * GB_MIB, 16 * GB_MIB),
        .residency = GOBLIN_RESIDENCY_FIXED,
        .head_bytes = 4096,
        .ordered = GOBLIN_ORDERED_OFF,
        .write_block_bytes = 256 * GB_KIB,
        .lose_writes_on_kill = true, /* an entry is acknowledged only after a sync */
        .preallocate = true,
    };
    plan->journal_bytes = journal_size * JOURNAL_PERCENT / 100;
    plan->retained_bytes = journal_size * DATA_PERCENT / 100;
    plan->journal_entries = plan->journal.memory_bytes / 512;
    plan->window_bytes = clamp(memory_bytes / 64, GB_MIB, 4 * GB_MIB);
    plan->call_bytes = clamp(memory_bytes / 16, 2 * (uint64_t)GB_KV_BYTES_MAX, 64 * GB_MIB);
    /* The server gets the memory that the node does not need itself. The window is needed three
     * times: for the journal's cache, for forwarded calls, and for the peers' buffers. */
    plan->node_bytes = plan->journal.memory_bytes + 3 * plan->window_bytes + plan->call_bytes;
    plan->data = (struct goblin_options){
        .dirs = &plan->dirs[1],
        .dir_count = 1,
        .create = true,
        .size_bytes = plan->size_bytes - journal_size,
        .mode = GOBLIN_MODE_STORE,
        .memory_bytes = memory_bytes - plan->node_bytes,
        .keep_expired = true,
        .lose_writes_on_kill = true, /* the journal is replayed */
        .preallocate = true,
    };
    /* While the journal is replayed, the store may exceed the quota by the reserved amount. */
    uint64_t reserved =
        plan->journal_bytes * 3 / 2 + gb_max(16 * GB_MIB, plan->data.size_bytes / 16);
    plan->capacity.bytes = (plan->data.size_bytes - reserved) / 100 * DATA_PERCENT;
    plan->key_bytes = plan->data.memory_bytes / 100 * INDEX_PERCENT;
    plan->capacity.keys = plan->key_bytes / KEY_MEMORY;
}

/* Validates the sizes and completes the plan. The caller has set size_bytes and
 * journal_size_bytes. */
static int complete_plan(struct gb_layout_plan *plan, const char *dir, uint64_t memory_bytes,
                         struct goblin_error *error)
{
    memory_bytes = memory_bytes != 0 ? memory_bytes : MEMORY_DEFAULT;
    if (plan->size_bytes < NODE_SIZE_MIN || plan->size_bytes > UINT64_C(1) << 50) {
        return gb_explain_option(error, "a node's size must be between 128 MiB and 1 PiB");
    }
    if (memory_bytes < MEMORY_MIN || memory_bytes > MEMORY_MAX) {
        return gb_explain_option(error, "a node's memory must be between 64 MiB and 1 TiB");
    }
    if (dir[0] == '\0' ||
        snprintf(plan->journal_dir, PATH_MAX, "%s/" GB_LAYOUT_JOURNAL, dir) >= PATH_MAX) {
        return gb_explain_option(error, "the name of the node's directory is empty or too long");
    }
    (void)snprintf(plan->data_dir, PATH_MAX, "%s/" GB_LAYOUT_DATA, dir);
    plan->dirs[0] = plan->journal_dir;
    plan->dirs[1] = plan->data_dir;
    plan_stores(plan, memory_bytes);
    /* The subtractions in plan_stores cannot wrap around for sizes within the limits. */
    GB_DEV_ASSERT(plan->data.memory_bytes < memory_bytes);
    GB_DEV_ASSERT(plan->capacity.bytes < plan->data.size_bytes);
    return GOBLIN_OK;
}

/* The journal must be able to hold all parts of a long value at once. parts.c relies on
 * `journal_bytes` being at least the smaller of 112 MiB and 30% of the byte quota. */
int gb_layout_make(struct gb_layout_plan *plan, const char *dir, uint64_t size_bytes,
                   uint64_t memory_bytes, struct goblin_error *error)
{
    plan->size_bytes = size_bytes != 0 ? size_bytes : GB_GIB;
    plan->record = (struct gb_layout_record){
        .present = true, .memory_bytes = memory_bytes != 0 ? memory_bytes : MEMORY_DEFAULT};
    uint64_t journal_min = clamp(plan->size_bytes / 16 * 5, 48 * GB_MIB, 320 * GB_MIB);
    plan->journal_size_bytes = clamp(plan->size_bytes / 8, journal_min, 4 * GB_GIB);
    return complete_plan(plan, dir, memory_bytes, error);
}

struct gb_quota gb_layout_offered_quota(const struct gb_layout_plan *plan)
{
    struct gb_quota offer = {.bytes = plan->record.present ? plan->capacity.bytes : 0};
    if (plan->record.memory_bytes != 0) {
        struct gb_layout_plan recorded = *plan;
        plan_stores(&recorded, plan->record.memory_bytes);
        offer.keys = gb_min(plan->capacity.keys, recorded.capacity.keys);
    }
    return offer;
}

/* ---- the size file -------------------------------------------------------------------------- */

bool gb_layout_parse(struct gb_layout_plan *plan, const char *text)
{
    struct gb_layout_record *record = &plan->record;
    char *end = NULL;
    /* The first line is "SIZE [JOURNAL_SIZE]", and the optional second is "MEMORY NAME_HASH". */
    plan->size_bytes = strtoull(text, &end, 10);
    plan->journal_size_bytes = *end == ' ' ? strtoull(end, &end, 10)
                                           : clamp(plan->size_bytes / 8, 48 * GB_MIB, 4 * GB_GIB);
    *record = (struct gb_layout_record){.present = *end == '\n' && end[1] != '\0'};
    if (record->present) {
        record->memory_bytes = strtoull(end + 1, &end, 10);
        record->name_hash = strtoull(end, &end, 10);
    }
    return *end == '\n' && plan->journal_size_bytes <= plan->size_bytes / 2 &&
           (record->memory_bytes == 0 ||
            (record->memory_bytes >= MEMORY_MIN && record->memory_bytes <= MEMORY_MAX));
}

/* Reads and parses a size file, and closes `fd`. Returns false if either step fails. */
static bool read_sizes(struct gb_layout_plan *plan, int fd)
{
    char text[TEXT_BYTES] = "";
    ssize_t len = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    return len > 0 && gb_layout_parse(plan, text);
}

int gb_layout_check_no_resize(const char *dir, struct goblin_error *error)
{
    char path[PATH_MAX];
    char size[GB_UNITS_TEXT] = "SIZE";
    char memory[GB_UNITS_TEXT] = "";
    struct gb_layout_plan next;
    (void)snprintf(path, sizeof(path), "%s/" GB_LAYOUT_RESIZING, dir);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) {
        return GOBLIN_OK;
    }
    if (fd >= 0 && read_sizes(&next, fd)) {
        (void)gb_units_format_size_exact(size, sizeof(size), next.size_bytes);
        if (next.record.memory_bytes != 0) {
            (void)gb_units_format_size_exact(memory, sizeof(memory), next.record.memory_bytes);
        }
    }
    return gb_explain_fail(error, -EINPROGRESS,
                           "a resize of this node is unfinished: run 'goblin cluster resize %.300s "
                           "--size %s%s%s'",
                           dir, size, memory[0] != '\0' ? " --memory " : "", memory);
}

int gb_layout_load(struct gb_layout_plan *plan, const char *dir, uint64_t memory_bytes,
                   struct goblin_error *error)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/" GB_LAYOUT_SIZE, dir);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) {
        return gb_explain_fail(error, -ENOENT,
                               "%.180s holds no node. If it never held one that ran, create one "
                               "with 'goblin cluster init'. If its contents were lost, do not "
                               "repeat that command, because " GB_LAYOUT_NEW_ID,
                               dir);
    }
    if (fd < 0) {
        return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
    }
    if (!read_sizes(plan, fd)) {
        return gb_explain_fail(error, GOBLIN_ECORRUPT, "%s does not hold the node's size", path);
    }
    return complete_plan(plan, dir, memory_bytes, error);
}

uint64_t gb_layout_memory_for(const struct gb_layout_plan *plan, uint64_t server_bytes)
{
    struct gb_layout_plan larger = *plan;
    uint64_t memory_bytes = gb_max(server_bytes, MEMORY_MIN);
    for (plan_stores(&larger, memory_bytes); larger.data.memory_bytes < server_bytes;
         plan_stores(&larger, memory_bytes)) {
        memory_bytes += GB_MIB;
    }
    return memory_bytes;
}

int gb_layout_write(const struct gb_layout_plan *plan, int fd)
{
    bool written = dprintf(fd, "%llu %llu\n%llu %llu\n", (unsigned long long)plan->size_bytes,
                           (unsigned long long)plan->journal_size_bytes,
                           (unsigned long long)plan->record.memory_bytes,
                           (unsigned long long)plan->record.name_hash) >= 0;
    return written && fsync(fd) == 0 ? 0 : -errno;
}
