/* Validates a store's options, with a message for each mistake, and computes their defaults. */
#include "engine/disk/config.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/modes.h"
#include "base/page_size.h"
#include "base/units.h"
#include "engine/util/memory_shares.h"

#define MEMORY_MIN        (8 * GB_MIB)
#define MEMORY_MAX        (UINT64_C(1) << 40) /* so that arena locations fit in an index entry */
#define LARGE_BLOCK       (2 * GB_MIB)
#define SEGMENTS_MIN      8u
#define SLOTS_FEW         32u
/* Slots needed per lane, for more than four lanes. */
#define LANE_SLOTS        30u
#define STORE_SEGMENT_MIN (8 * GB_MIB)
#define BATCH_BYTES_MAX   (16 * GB_MIB)
#define WRITE_BUDGET_MAX  (UINT64_C(1) << 45)

/* One numeric option to validate. Its value must be 0 (the default) or within [min, max]. */
struct config_range {
    const char *name;
    uint64_t value;
    uint64_t min;
    uint64_t max;
    /* The value must be a multiple of this; 0: a power of two; 1: no constraint. */
    uint64_t multiple;
};

static bool is_size(const char *name)
{
    return strstr(name, "_bytes") != NULL;
}

/* Formats an option's value as a user would type it, such as "64M" or "4". Returns `text`. */
static const char *format_value(char text[GB_UNITS_TEXT], const char *name, uint64_t value)
{
    if (is_size(name)) {
        return gb_units_format_size_exact(text, GB_UNITS_TEXT, value);
    }
    (void)snprintf(text, GB_UNITS_TEXT, "%llu", (unsigned long long)value);
    return text;
}

/* Checks one numeric option. Messages begin with the field's name, which the command line tool
 * replaces with the flag. */
static int check_range(const struct config_range *range, struct goblin_error *error)
{
    if (range->value == 0) {
        return GOBLIN_OK;
    }
    const char *name = range->name;
    char value[GB_UNITS_TEXT];
    char min[GB_UNITS_TEXT];
    char max[GB_UNITS_TEXT];
    (void)format_value(value, name, range->value);
    if (range->value < range->min || range->value > range->max) {
        gb_explain_set(error, "%s %s: must be between %s and %s", name, value,
                       format_value(min, name, range->min), format_value(max, name, range->max));
        return GOBLIN_EOPTION;
    }
    if (range->multiple == 0 && !gb_is_power_of_two(range->value)) {
        gb_explain_set(error, "%s %s: must be a power of two", name, value);
        return GOBLIN_EOPTION;
    }
    if (range->multiple > 1 && range->value % range->multiple != 0) {
        gb_explain_set(error, "%s %s: must be a multiple of %s", name, value,
                       format_value(min, name, range->multiple));
        return GOBLIN_EOPTION;
    }
    return GOBLIN_OK;
}

static int check_enums(const struct goblin_options *options, struct goblin_error *error)
{
    const struct {
        const char *name;
        unsigned value;
        unsigned max;
    } enums[] = {
        {"mode", (unsigned)options->mode, GOBLIN_MODE_VOLATILE},
        {"residency", (unsigned)options->residency, GOBLIN_RESIDENCY_FIXED},
        {"durability", (unsigned)options->durability, GOBLIN_DURABILITY_SYNCED},
        {"admit", (unsigned)options->admit, GOBLIN_ADMIT_SECOND},
        {"io", (unsigned)options->io, GOBLIN_IO_SYNC},
        {"caching", (unsigned)options->caching, GOBLIN_CACHING_BUFFERED},
        {"ordered", (unsigned)options->ordered, GOBLIN_ORDERED_OFF},
        {"index", (unsigned)options->index, GOBLIN_INDEX_PACKED},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(enums); i++) {
        if (enums[i].value > enums[i].max) {
            gb_explain_set(error, "%s is %u: the largest value is %u", enums[i].name,
                           enums[i].value, enums[i].max);
            return GOBLIN_EOPTION;
        }
    }
    return GOBLIN_OK;
}

/* Rejects, in store mode, the options that let a cache leave values unwritten or drop them. */
static int check_admission(const struct goblin_options *options, enum goblin_mode mode,
                           struct goblin_error *error)
{
    if (mode != GOBLIN_MODE_CACHE &&
        (options->admit != GOBLIN_ADMIT_ALL || options->write_budget_day_bytes != 0)) {
        gb_explain_set(error, "%s: only for a cache; store mode writes every value",
                       options->admit != GOBLIN_ADMIT_ALL ? "admit" : "write_budget_day_bytes");
        return GOBLIN_EOPTION;
    }
    if (mode != GOBLIN_MODE_CACHE && options->max_downtime_ms != 0) {
        gb_explain_set(error,
                       "max_downtime_ms: only for a cache, and not for store or volatile mode");
        return GOBLIN_EOPTION;
    }
    return GOBLIN_OK;
}

int gb_config_check_dirs(const char *name, const char *const *dirs, size_t count,
                         struct goblin_error *error)
{
    if (dirs == NULL || count == 0 || count > 255) {
        return gb_explain_option(error, "%s: 1 to 255 directories are needed, one per drive", name);
    }
    for (size_t i = 0; i < count; i++) {
        if (dirs[i] == NULL) {
            return gb_explain_option(error, "%s: directory %zu is NULL", name, i + 1);
        }
    }
    return 0;
}

void goblin_options_init(struct goblin_options *options)
{
    *options = (struct goblin_options){};
}

int goblin_options_check(const struct goblin_options *options, struct goblin_error *error)
{
    static const struct goblin_options none;
    options = options != NULL ? options : &none;
    gb_explain_set(error, "%s", "");
    if (gb_config_check_dirs("dirs", options->dirs, options->dir_count, error) < 0) {
        return GOBLIN_EOPTION;
    }
    if (options->create && options->read_only) {
        gb_explain_set(error, "create cannot be used with read_only");
        return GOBLIN_EOPTION;
    }
    const struct config_range ranges[] = {
        {"size_bytes", options->size_bytes, SEGMENTS_MIN * GB_MIB, UINT64_C(1) << 50, 1},
        {"segment_bytes", options->segment_bytes, GB_MIB, GB_GIB, 0},
        {"lanes", options->lanes, 1, GB_LANES_MAX, 1},
        {"memory_bytes", options->memory_bytes, MEMORY_MIN, MEMORY_MAX, 1},
        {"head_bytes", options->head_bytes, GB_BLOCK, 64 * GB_KIB, GB_BLOCK},
        {"chunk_bytes", options->chunk_bytes, GB_UNIT, 4 * GB_MIB, GB_UNIT},
        {"first_chunk_bytes", options->first_chunk_bytes, GB_UNIT, 4 * GB_MIB, GB_UNIT},
        {"depth", options->depth, 1, 64, 1},
        {"write_block_bytes", options->write_block_bytes, 64 * GB_KIB, 8 * GB_MIB, 0},
        {"write_budget_day_bytes", options->write_budget_day_bytes, GB_MIB, WRITE_BUDGET_MAX, 1},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(ranges); i++) {
        int rc = check_range(&ranges[i], error);
        if (rc < 0) {
            return rc;
        }
    }
    if (options->create && options->size_bytes == 0) {
        gb_explain_set(error, "size_bytes: a new store needs a size, such as 100G");
        return GOBLIN_EOPTION;
    }
    if (options->size_bytes != 0 && options->segment_bytes != 0 &&
        gb_config_slots(options->size_bytes, options->segment_bytes, (unsigned)options->dir_count) <
            SEGMENTS_MIN) {
        gb_explain_set(error,
                       "size_bytes: too small; each drive needs space for at least %u segments",
                       SEGMENTS_MIN);
        return GOBLIN_EOPTION;
    }
    if (options->link_rate_bps != 0 &&
        (options->link_rate_bps < 1000000 || options->link_rate_bps > UINT64_C(10000000000000))) {
        gb_explain_set(error, "link_rate_bps: must be 0, or from 1 Mbit/s to 10 Tbit/s");
        return GOBLIN_EOPTION;
    }
    int rc = check_enums(options, error);
    if (rc < 0) {
        return rc;
    }
    return check_admission(options, options->mode, error);
}

/* ---- defaults ------------------------------------------------------------------------------ */

static uint64_t power_of_two_below(uint64_t value)
{
    return value == 0 ? 0 : UINT64_C(1) << (63 - __builtin_clzll(value));
}

static uint64_t clamp(uint64_t value, uint64_t min, uint64_t max)
{
    return gb_min(gb_max(value, min), max);
}

static int64_t real_clock(void *arg)
{
    (void)arg;
    return gb_wall_ms();
}

uint32_t gb_config_slots(uint64_t size_bytes, uint64_t segment_bytes, unsigned drives)
{
    /* Leave the space of one slot to checkpoints and the small files, unless there are few
     * slots. */
    uint64_t slots = size_bytes / drives / segment_bytes;
    if (slots > SLOTS_FEW) {
        slots--;
    }
    return (uint32_t)gb_min(slots, GB_SLOTS_MAX / drives);
}

static unsigned usable_cpus(void)
{
    cpu_set_t sets[8];
    return sched_getaffinity(0, sizeof(sets), sets) == 0 ? (unsigned)CPU_COUNT_S(sizeof(sets), sets)
                                                         : 1;
}

unsigned gb_config_lanes(const struct goblin_options *options, unsigned cpus)
{
    const struct goblin_options *o = options;
    uint64_t per_drive = o->segment_bytes == 0 ? SEGMENTS_MIN
                                               : gb_config_slots(o->size_bytes, o->segment_bytes,
                                                                 (unsigned)o->dir_count);
    uint64_t slots = per_drive * o->dir_count;
    /* Each lane holds write blocks and arena blocks, and needs one free and one partly filled
     * segment. Memory and slots therefore limit the number of lanes. */
    uint64_t lane_slots = o->mode != GOBLIN_MODE_CACHE && o->segment_bytes >= STORE_SEGMENT_MIN
                              ? 2 * LANE_SLOTS
                              : LANE_SLOTS;
    uint64_t affordable =
        gb_min(gb_memory_share(GB_MEMORY_LANE_COUNT, o->memory_bytes), slots / lane_slots);
    uint64_t lanes = clamp(power_of_two_below(gb_min(cpus, affordable)), 4, GB_LANES_MAX);
    if (o->memory_bytes < 32 * GB_MIB || slots < 32) {
        lanes = 2;
    }
    if (o->size_bytes >= 64 * GB_MIB && o->size_bytes < 192 * GB_MIB) {
        lanes = o->size_bytes < 96 * GB_MIB ? 1 : 2;
    }
    /* Round up to a multiple of the number of drives, so that each lane can stay on one drive.
     * Round down if that exceeds GB_LANES_MAX. */
    uint64_t rounded = (lanes + o->dir_count - 1) / o->dir_count * o->dir_count;
    if (rounded > GB_LANES_MAX && o->dir_count <= GB_LANES_MAX) {
        rounded -= o->dir_count;
    }
    return (unsigned)(rounded <= GB_LANES_MAX ? rounded : lanes);
}

/* Returns the size of a write block that suits the memory. */
static uint64_t usual_block_bytes(const struct goblin_options *options)
{
    uint64_t share = gb_memory_share(GB_MEMORY_WRITE_BLOCK, options->memory_bytes);
    return clamp(power_of_two_below(share), 64 * GB_KIB, 2 * GB_MIB);
}

/* Aims at 256 segments per drive: each is then a small part of the store, and a large store does
 * not run out of descriptors. */
static uint64_t usual_segment_bytes(const struct goblin_options *options)
{
    uint64_t wanted = power_of_two_below(options->size_bytes / options->dir_count / 256);
    return options->size_bytes > 256 * GB_GIB ? GB_GIB : clamp(wanted, GB_MIB, 256 * GB_MIB);
}

/* Store mode gets twice as many segments, if it has fewer than 512 per drive. About a dozen are
 * always free or unfilled, and their space is missing from garbage collection. But each segment has
 * an unused end, as long as a record at worst, so it keeps at least eight write blocks. */
static uint64_t choose_segment_bytes(const struct goblin_options *options)
{
    uint64_t usual = usual_segment_bytes(options);
    uint64_t block = gb_max(options->write_block_bytes, usual_block_bytes(options));
    uint64_t min_bytes = gb_max(STORE_SEGMENT_MIN, 8 * block);
    bool halves = options->mode != GOBLIN_MODE_CACHE && usual / 2 >= min_bytes &&
                  options->size_bytes / options->dir_count / usual < 512;
    return halves ? usual / 2 : usual;
}

uint64_t gb_config_batch_bytes(const struct goblin_options *options)
{
    bool is_small = options->segment_bytes >= STORE_SEGMENT_MIN &&
                    options->segment_bytes < usual_segment_bytes(options);
    return gb_min(options->segment_bytes / (is_small ? 2 : 4), BATCH_BYTES_MAX);
}

/* Returns the size of a write block that holds a value of record_bytes, or 0 if the store cannot
 * afford it. A lane needs two blocks, and up to one record is lost at the end of each segment. */
static uint64_t block_for_records(const struct goblin_options *options)
{
    uint64_t record = options->record_bytes;
    uint64_t block = 2 * power_of_two_below(record + UINT64_C(3) * GB_BLOCK - 1);
    bool affordable = block <= 8 * GB_MIB && 16 * record <= options->segment_bytes &&
                      2 * block * options->lanes <=
                          gb_memory_share(GB_MEMORY_RECORD_BLOCKS, options->memory_bytes);
    return affordable ? block : 0;
}

/* A block should be large, so that the waste at its end is
 * negligible and large objects fit. It should also be small, so that the few blocks that must stay
 * free are negligible. Only hot objects can have more than one block in RAM, so the size is at
 * least 2 MiB as soon as the memory holds 64 such blocks. That does not apply to the packed index,
 * whose arena must work in an eighth of the memory. */
uint32_t gb_config_arena_block_bytes(const struct goblin_options *options)
{
    bool fixed = options->residency == GOBLIN_RESIDENCY_FIXED;
    uint64_t memory = options->memory_bytes;
    bool large = memory >= 64 * LARGE_BLOCK && options->index != GOBLIN_INDEX_PACKED;
    uint64_t wanted =
        gb_max(gb_memory_share(GB_MEMORY_ARENA_BLOCK, memory), large ? LARGE_BLOCK : 0);
    uint64_t block = gb_whole_pages(128 * GB_KIB);
    while (block * 2 <= wanted && block < (fixed ? GB_MIB : 8 * GB_MIB)) {
        block *= 2;
    }
    return (uint32_t)block;
}

uint32_t gb_config_stream_block_bytes(const struct goblin_options *options)
{
    return (uint32_t)gb_min(options->write_block_bytes,
                            options->record_bytes != 0 ? usual_block_bytes(options) : UINT32_MAX);
}

void gb_config_resolve(struct goblin_options *options)
{
    struct goblin_options *o = options;
    bool fixed = o->residency == GOBLIN_RESIDENCY_FIXED;
    o->memory_bytes = o->memory_bytes != 0 ? o->memory_bytes : GB_MEMORY_DEFAULT;
    if (o->segment_bytes == 0 && o->size_bytes != 0) {
        o->segment_bytes = choose_segment_bytes(o);
    }
    o->lanes = o->lanes != 0 ? o->lanes : gb_config_lanes(o, usable_cpus());
    if (o->head_bytes == 0) {
        o->head_bytes = (uint32_t)((fixed ? 16 : 8) * GB_KIB);
    }
    o->chunk_bytes = o->chunk_bytes != 0 ? o->chunk_bytes : (uint32_t)(256 * GB_KIB);
    o->first_chunk_bytes =
        o->first_chunk_bytes != 0 ? o->first_chunk_bytes : (uint32_t)(64 * GB_KIB);
    o->depth = o->depth != 0 ? o->depth : 4;
    if (o->write_block_bytes == 0) {
        o->write_block_bytes = (uint32_t)gb_max(usual_block_bytes(o), block_for_records(o));
        if (o->segment_bytes != 0) {
            o->write_block_bytes = (uint32_t)gb_min(o->write_block_bytes, o->segment_bytes / 4);
        }
    }
    o->durability = o->durability != 0 ? o->durability : GOBLIN_DURABILITY_NONE;
    o->flush_ms = o->flush_ms != 0 ? o->flush_ms : 1000;
    o->checkpoint_s = o->checkpoint_s != 0 ? o->checkpoint_s : GB_DEFAULT_CHECKPOINT_S;
    o->clock = o->clock != NULL ? o->clock : real_clock;
}

/* Reports that the option `name` differs from the value that the store was created with. Returns
 * GOBLIN_EOPTION. */
static int report_conflict(struct goblin_error *error, const char *name, const char *flag,
                           uint64_t requested, uint64_t actual)
{
    char requested_text[GB_UNITS_TEXT];
    char actual_text[GB_UNITS_TEXT];
    const char *value = format_value(requested_text, name, requested);
    return gb_explain_option(
        error, "%s %s: the store was created with %s; keep that, or use goblin resize --%s %s",
        name, value, format_value(actual_text, name, actual), flag, value);
}

const char *gb_config_mode_phrase(enum goblin_mode mode)
{
    static const char *const phrases[] = {"a cache", "in store mode", "in volatile mode"};
    return phrases[mode];
}

int gb_config_adopt_superblock(struct goblin_options *options, const struct gb_identity *identity,
                               struct goblin_error *error)
{
    if (options->size_bytes != 0 && options->size_bytes != identity->size_bytes) {
        return report_conflict(error, "size_bytes", "size", options->size_bytes,
                               identity->size_bytes);
    }
    if (options->segment_bytes != 0 && options->segment_bytes != identity->segment_bytes) {
        return report_conflict(error, "segment_bytes", "segment", options->segment_bytes,
                               identity->segment_bytes);
    }
    if (options->lanes != 0 && options->lanes != identity->lanes) {
        return report_conflict(error, "lanes", "lanes", options->lanes, identity->lanes);
    }
    if (options->mode != GOBLIN_MODE_CACHE && identity->mode != (uint32_t)options->mode) {
        const char *wanted = gb_modes_name(options->mode);
        return gb_explain_option(error,
                                 "mode %s: the store is %s; omit the option, or convert it with "
                                 "goblin resize --mode %s",
                                 wanted, gb_config_mode_phrase((enum goblin_mode)identity->mode),
                                 wanted);
    }
    int rc = check_admission(options, (enum goblin_mode)identity->mode, error);
    if (rc < 0) {
        return rc;
    }
    options->size_bytes = identity->size_bytes;
    options->segment_bytes = identity->segment_bytes;
    options->lanes = identity->lanes;
    options->mode = (enum goblin_mode)identity->mode;
    return GOBLIN_OK;
}
