/* Deleting a key with its variants and heads: see origin_keys.h. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "server/origin/origin_internal.h"

#define PAUSE_NS 1000000

struct purging {
    struct gb_job job;
    struct gb_origin_loop *at;
    struct gb_origin_purge ask;
    struct gb_origin_cutoff cutoff;
    struct gb_edit edit;
    struct gb_change change;
    int result;
    unsigned step; /* the key and its head, then each variant and its head */
    size_t ids_len;
    char ids[GB_ORIGIN_KEPT_VARIANTS * GB_ORIGIN_KEPT_ID_BYTES];
    unsigned char key[];
};

static struct goblin_slice key_of_step(struct purging *purging)
{
    size_t len = purging->ask.key.len;
    if (purging->step >= 2) {
        const char *id = purging->ids + (size_t)(purging->step / 2 - 1) * GB_ORIGIN_KEPT_ID_BYTES;
        len = gb_origin_variant_key(purging->key, len, id);
    }
    len = purging->step % 2 == 1 ? gb_origin_head_key(purging->key, len) : len;
    return (struct goblin_slice){purging->key, len};
}

/* The rest is unreachable without the key, so only the key's own answer counts. */
static void note(struct purging *purging)
{
    if (purging->step++ == 0) {
        purging->result = purging->change.result;
        if (purging->result < 0 || (purging->ask.version != 0 && purging->result != GOBLIN_OK)) {
            purging->step = UINT_MAX;
        }
    }
}

static void deleted(struct gb_change *change);

/* True: all is done; false: a change is under way. */
static bool go_on(struct purging *purging)
{
    struct gb_loop *loop = purging->at->loop;
    while (purging->step < 2 + 2 * purging->ids_len / GB_ORIGIN_KEPT_ID_BYTES) {
        const struct goblin_slice key = key_of_step(purging);
        struct goblin_info info;
        if (purging->step == 0 ? purging->ask.keeps_key
                               : gb_backend_stat(loop, key, &info) != GOBLIN_OK) {
            purging->step++;
            continue;
        }
        purging->change = (struct gb_change){
            .kind = GB_CHANGE_DELETE, .key = key, .done = deleted, .arg = purging};
        if (purging->step == 0 && purging->ask.version != 0) {
            purging->change.options.condition = GOBLIN_IF_VERSION;
            purging->change.options.if_version = purging->ask.version;
        }
        if (gb_backend_change(loop, &purging->change) == GB_PENDING) {
            return false;
        }
        note(purging);
    }
    return true;
}

static void finish(struct purging *purging)
{
    if (purging->ask.done != NULL) {
        purging->ask.done(purging->ask.arg, purging->result);
    }
    gb_origin_loop_unref(purging->at);
    free(purging);
}

static void resume(struct purging *purging)
{
    if (go_on(purging)) {
        finish(purging);
    }
}

static void deleted(struct gb_change *change)
{
    note(change->arg);
    resume(change->arg);
}

static enum gb_edit_answer list_variants(struct gb_edit *edit, const struct goblin_info *info,
                                         struct goblin_slice meta, struct goblin_slice value)
{
    struct purging *purging = edit->arg;
    struct gb_origin_kept kept;
    (void)value;
    gb_origin_kept_read(&kept, meta.data, info != NULL ? meta.len : 0, 0);
    purging->ids_len = kept.variants.len;
    if (kept.variants.len > 0) {
        memcpy(purging->ids, kept.variants.at, kept.variants.len);
    }
    return GB_EDIT_LEAVE;
}

static void listed(struct gb_edit *edit)
{
    resume(edit->arg);
}

static void paused(struct gb_job *job);

/* As go_on. */
static bool begin(struct purging *purging)
{
    struct gb_loop *loop = purging->at->loop;
    if (purging->ask.version == 0 && !purging->ask.keeps_key &&
        gb_origin_doom(purging->at->origin, purging->ask.key, true, &purging->cutoff)) {
        purging->job = (struct gb_job){.run = gb_origin_purge_pause, .done = paused};
        gb_work_submit(loop->work, loop, &purging->job);
        return false;
    }
    return gb_backend_edit(loop, &purging->edit) != GB_PENDING && go_on(purging);
}

static void paused(struct gb_job *job)
{
    struct purging *purging = (struct purging *)(void *)job;
    if (begin(purging)) {
        finish(purging);
    }
}

int gb_origin_purge(struct gb_origin *origin, struct gb_loop *loop,
                    const struct gb_origin_purge *purge)
{
    struct gb_origin_loop *at = origin->loops[loop->number];
    if (at == NULL) {
        return GOBLIN_ECLOSED;
    }
    struct purging *purging = malloc(sizeof(*purging) + purge->key.len + GB_ORIGIN_KEY_MORE);
    if (purging == NULL) {
        return -ENOMEM;
    }
    *purging = (struct purging){.at = at, .ask = *purge, .result = GOBLIN_OK};
    memcpy(purging->key, purge->key.data, purge->key.len);
    purging->ask.key.data = purging->key;
    purging->edit = (struct gb_edit){.key = purging->ask.key,
                                     .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                     .decide = list_variants,
                                     .done = listed,
                                     .arg = purging};
    if (!begin(purging)) {
        at->refs++;
        return GB_PENDING;
    }
    int result = purging->result;
    free(purging);
    return result;
}

bool gb_origin_purge_fills(struct gb_origin *origin, struct goblin_slice key, bool whole,
                           struct gb_origin_cutoff *cutoff)
{
    return !gb_origin_doom(origin, key, whole, cutoff);
}

void gb_origin_purge_pause(struct gb_job *job)
{
    (void)job;
    (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
}
