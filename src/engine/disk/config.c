/* Options: the validator that explains, and the defaults. */
#include "engine/disk/config.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/units.h"
#include "engine/util/native.h"

#define MEMORY_LEAST   (8 * GB_MIB)
#define MEMORY_MOST    (UINT64_C(1) << 40) /* so that places in the RAM log fit an index entry */
#define SEGMENTS_LEAST 8u
#define SLOTS_FEW      32u
#define LANE_MEMORY    (32 * GB_MIB) /* for each lane beyond four */
#define LANE_SLOTS     30u
#define BUDGET_MOST    (UINT64_C(1) << 45)

/* One row of the validator: a value that is 0 (default) or must lie in [least, most]. */
struct range {
    const char *name;
    uint64_t value;
    uint64_t least;
    uint64_t most;
    uint64_t multiple; /* of this; 0: a power of two; 1: anything */
};

static bool is_size(const char *name)
{
    return strstr(name, "_bytes") != NULL;
}

/* An option's value as one would type it: "64M", "4". */
static const char *format_value(char text[GB_UNITS_TEXT], const char *name, uint64_t value)
{
    if (is_size(name)) {
        return gb_units_format_size_exact(text, GB_UNITS_TEXT, value);
    }
    (void)snprintf(text, GB_UNITS_TEXT, "%llu", (unsigned long long)value);
    return text;
}

/* Messages begin with the field's name, which the command line replaces with its flag. */
static int check_range(const struct range *range, struct goblin_error *error)
{
    if (range->value == 0) {
        return GOBLIN_OK;
    }
    const char *name = range->name;
    char value[GB_UNITS_TEXT];
    char least[GB_UNITS_TEXT];
    char most[GB_UNITS_TEXT];
    (void)format_value(value, name, range->value);
    if (range->value < range->least || range->value > range->most) {
        gb_explain_set(error, "%s %s: must be between %s and %s", name, value,
                       format_value(least, name, range->least),
                       format_value(most, name, range->most));
        return GOBLIN_EOPTION;
    }
    if (range->multiple == 0 && !gb_is_power_of_two(range->value)) {
        gb_explain_set(error, "%s %s: must be a power of two", name, value);
        return GOBLIN_EOPTION;
    }
    if (range->multiple > 1 && range->value % range->multiple != 0) {
        gb_explain_set(error, "%s %s: must be a multiple of %s", name, value,
                       format_value(least, name, range->multiple));
        return GOBLIN_EOPTION;
    }
    return GOBLIN_OK;
}

static int check_enums(const struct goblin_options *options, struct goblin_error *error)
{
    const struct {
        const char *name;
        unsigned value;
        unsigned most;
    } enums[] = {
        {"mode", (unsigned)options->mode, GOBLIN_MODE_STORE},
        {"residency", (unsigned)options->residency, GOBLIN_RESIDENCY_FIXED},
        {"durability", (unsigned)options->durability, GOBLIN_DURABILITY_SYNCED},
        {"admit", (unsigned)options->admit, GOBLIN_ADMIT_SECOND},
        {"io", (unsigned)options->io, GOBLIN_IO_SYNC},
        {"caching", (unsigned)options->caching, GOBLIN_CACHING_BUFFERED},
        {"ordered", (unsigned)options->ordered, GOBLIN_ORDERED_OFF},
    };
    for (size_t i = 0; i < sizeof(enums) / sizeof(enums[0]); i++) {
        if (enums[i].value > enums[i].most) {
            gb_explain_set(error, "%s is %u: the largest value is %u", enums[i].name,
                           enums[i].value, enums[i].most);
            return GOBLIN_EOPTION;
        }
    }
    return GOBLIN_OK;
}

/* What must lie safe on disk may not be kept from it. */
static int check_admission(const struct goblin_options *options, enum goblin_mode mode,
                           struct goblin_error *error)
{
    if (mode == GOBLIN_MODE_STORE &&
        (options->admit != GOBLIN_ADMIT_ALL || options->write_budget_day_bytes != 0)) {
        gb_explain_set(error, "%s: only for a cache; store mode writes every value",
                       options->admit != GOBLIN_ADMIT_ALL ? "admit" : "write_budget_day_bytes");
        return GOBLIN_EOPTION;
    }
    if (mode == GOBLIN_MODE_STORE && options->max_downtime_ms != 0) {
        gb_explain_set(error, "max_downtime_ms: only for a cache; store mode never drops objects");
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

int gb_native_options_check(const struct goblin_options *options, struct goblin_error *error)
{
    gb_explain_set(error, "%s", "");
    if (gb_config_check_dirs("dirs", options->dirs, options->dir_count, error) < 0) {
        return GOBLIN_EOPTION;
    }
    if (options->create && options->read_only) {
        gb_explain_set(error, "create cannot be used with read_only");
        return GOBLIN_EOPTION;
    }
    const struct range ranges[] = {
        {"size_bytes", options->size_bytes, SEGMENTS_LEAST * GB_MIB, UINT64_C(1) << 50, 1},
        {"segment_bytes", options->segment_bytes, GB_MIB, GB_GIB, 0},
        {"lanes", options->lanes, 1, GB_LANES_MAX, 1},
        {"memory_bytes", options->memory_bytes, MEMORY_LEAST, MEMORY_MOST, 1},
        {"head_bytes", options->head_bytes, GB_BLOCK, 64 * GB_KIB, GB_BLOCK},
        {"chunk_bytes", options->chunk_bytes, GB_UNIT, 4 * GB_MIB, GB_UNIT},
        {"first_chunk_bytes", options->first_chunk_bytes, GB_UNIT, 4 * GB_MIB, GB_UNIT},
        {"depth", options->depth, 1, 64, 1},
        {"write_block_bytes", options->write_block_bytes, 64 * GB_KIB, 8 * GB_MIB, 0},
        {"write_budget_day_bytes", options->write_budget_day_bytes, GB_MIB, BUDGET_MOST, 1},
    };
    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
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
            SEGMENTS_LEAST) {
        gb_explain_set(error,
                       "size_bytes: too small; each drive needs space for at least %u segments",
                       SEGMENTS_LEAST);
        return GOBLIN_EOPTION;
    }
    if (options->link_rate_bps != 0 &&
        (options->link_rate_bps < 1000000 || options->link_rate_bps > UINT64_C(10000000000000))) {
        gb_explain_set(error, "link_rate_bps: must be 0, or from 1 Mbit/s to 10 Tbit/s");
        return GOBLIN_EOPTION;
    }
    int rc = check_enums(options, error);
    return rc < 0 ? rc : check_admission(options, options->mode, error);
}

/* ---- defaults ------------------------------------------------------------------------------ */

static uint64_t power_of_two_below(uint64_t value)
{
    return value == 0 ? 0 : UINT64_C(1) << (63 - __builtin_clzll(value));
}

static uint64_t clamp(uint64_t value, uint64_t least, uint64_t most)
{
    return gb_min(gb_max(value, least), most);
}

static int64_t real_clock(void *arg)
{
    (void)arg;
    return gb_wall_ms();
}

uint32_t gb_config_slots(uint64_t size_bytes, uint64_t segment_bytes, unsigned drives)
{
    /* One slot's space is left to checkpoints and the small files, unless slots are few. */
    uint64_t slots = size_bytes / drives / segment_bytes;
    return (uint32_t)gb_min(slots - (slots > SLOTS_FEW), GB_SLOTS_MAX / drives);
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
    uint64_t per_drive = o->segment_bytes == 0 ? SEGMENTS_LEAST
                                               : gb_config_slots(o->size_bytes, o->segment_bytes,
                                                                 (unsigned)o->dir_count);
    uint64_t slots = per_drive * o->dir_count;
    /* Each lane holds write blocks and arena blocks, and keeps a segment free and one unfilled. */
    uint64_t affordable = gb_min(o->memory_bytes / LANE_MEMORY, slots / LANE_SLOTS);
    uint64_t lanes = clamp(power_of_two_below(gb_min(cpus, affordable)), 4, GB_LANES_MAX);
    if (o->memory_bytes < 32 * GB_MIB || slots < 32) {
        lanes = 2;
    }
    if (o->size_bytes >= 64 * GB_MIB && o->size_bytes < 192 * GB_MIB) {
        lanes = o->size_bytes < 96 * GB_MIB ? 1 : 2;
    }
    /* As many for each drive, so that each lane can keep to one. */
    uint64_t dealt = (lanes + o->dir_count - 1) / o->dir_count * o->dir_count;
    if (dealt > GB_LANES_MAX && o->dir_count <= GB_LANES_MAX) {
        dealt -= o->dir_count;
    }
    return (unsigned)(dealt <= GB_LANES_MAX ? dealt : lanes);
}

void gb_config_resolve(struct goblin_options *options)
{
    struct goblin_options *o = options;
    bool fixed = o->residency == GOBLIN_RESIDENCY_FIXED;
    o->memory_bytes = o->memory_bytes != 0 ? o->memory_bytes : GB_MEMORY_DEFAULT;
    if (o->segment_bytes == 0 && o->size_bytes != 0) {
        /* A few hundred segments, so that one is a small part of the store; but not so many files
         * that a large store runs out of descriptors. */
        uint64_t wanted = power_of_two_below(o->size_bytes / o->dir_count / 256);
        o->segment_bytes = clamp(wanted, GB_MIB, 256 * GB_MIB);
        if (o->size_bytes > 256 * GB_GIB) {
            o->segment_bytes = GB_GIB;
        }
    }
    o->lanes = o->lanes != 0 ? o->lanes : gb_config_lanes(o, usable_cpus());
    o->head_bytes = o->head_bytes != 0 ? o->head_bytes : (uint32_t)((fixed ? 16 : 8) * GB_KIB);
    o->chunk_bytes = o->chunk_bytes != 0 ? o->chunk_bytes : (uint32_t)(256 * GB_KIB);
    o->first_chunk_bytes =
        o->first_chunk_bytes != 0 ? o->first_chunk_bytes : (uint32_t)(64 * GB_KIB);
    o->depth = o->depth != 0 ? o->depth : 4;
    if (o->write_block_bytes == 0) {
        uint64_t block = power_of_two_below(o->memory_bytes / 256);
        o->write_block_bytes = (uint32_t)clamp(block, 64 * GB_KIB, 2 * GB_MIB);
        if (o->segment_bytes != 0) {
            o->write_block_bytes = (uint32_t)gb_min(o->write_block_bytes, o->segment_bytes / 4);
        }
    }
    o->durability = o->durability != 0 ? o->durability : GOBLIN_DURABILITY_NONE;
    o->flush_ms = o->flush_ms != 0 ? o->flush_ms : 1000;
    o->checkpoint_s = o->checkpoint_s != 0 ? o->checkpoint_s : 300;
    o->clock = o->clock != NULL ? o->clock : real_clock;
}

static int disagree(struct goblin_error *error, const char *name, const char *flag, uint64_t asked,
                    uint64_t made)
{
    char asked_text[GB_UNITS_TEXT];
    char made_text[GB_UNITS_TEXT];
    const char *value = format_value(asked_text, name, asked);
    return gb_explain_option(
        error, "%s %s: the store was created with %s; keep that, or use goblin resize --%s %s",
        name, value, format_value(made_text, name, made), flag, value);
}

int gb_config_adopt(struct goblin_options *options, const struct gb_identity *identity,
                    struct goblin_error *error)
{
    if (options->size_bytes != 0 && options->size_bytes != identity->size_bytes) {
        return disagree(error, "size_bytes", "size", options->size_bytes, identity->size_bytes);
    }
    if (options->segment_bytes != 0 && options->segment_bytes != identity->segment_bytes) {
        return disagree(error, "segment_bytes", "segment", options->segment_bytes,
                        identity->segment_bytes);
    }
    if (options->lanes != 0 && options->lanes != identity->lanes) {
        return disagree(error, "lanes", "lanes", options->lanes, identity->lanes);
    }
    if (options->mode == GOBLIN_MODE_STORE && identity->mode == GOBLIN_MODE_CACHE) {
        return gb_explain_option(error, "mode store: the store is a cache; omit the option, or "
                                        "convert it with goblin resize --mode store");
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
