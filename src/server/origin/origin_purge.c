/*
 * Deletes a key with its variants and separately stored headers (origin_keys.h).
 *
 * A purge first invalidates the key's fills and waits for their pending writes. It then reads the
 * variant ids from the key's marker, and deletes the objects one at a time. Each stage may complete
 * at once or through a callback.
 */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "server/origin/origin_internal.h"

#define PAUSE_NS 1000000

/* One purge in progress. */
struct purge_state {
    /* For the pause. It must be first: on_pause_done casts it to the purge. */
    struct gb_job job;
    struct gb_origin_loop *home;
    struct gb_origin_purge args;
    struct gb_origin_cutoff cutoff;
    struct gb_edit edit;
    struct gb_change change;
    int result;
    unsigned step; /* next to delete: 0 the key, 1 its headers, then each variant and its headers */
    size_t ids_len;
    char ids[GB_ORIGIN_KEPT_VARIANTS * GB_ORIGIN_KEPT_ID_BYTES];
    unsigned char key[];
};

/* Returns the key that the current step deletes, built by appending to `key`. */
static struct goblin_slice key_of_step(struct purge_state *state)
{
    size_t len = state->args.key.len;
    if (state->step >= 2) {
        GB_DEV_ASSERT(state->step / 2 <= state->ids_len / GB_ORIGIN_KEPT_ID_BYTES);
        const char *id = state->ids + (size_t)(state->step / 2 - 1) * GB_ORIGIN_KEPT_ID_BYTES;
        len = gb_origin_variant_key(state->key, len, id);
    }
    if (state->step % 2 == 1) {
        len = gb_origin_head_key(state->key, len);
    }
    return (struct goblin_slice){state->key, len};
}

/* Advances after a delete. Only the delete of the key itself determines the result, because the
 * other objects are unreachable without it. The purge stops if that delete fails or the key has
 * another version. */
static void record_result(struct purge_state *state)
{
    if (state->step++ == 0) {
        state->result = state->change.result;
        if (state->result < 0 || (state->args.version != 0 && state->result != GOBLIN_OK)) {
            state->step = UINT_MAX;
        }
    }
}

static void on_deleted(struct gb_change *change);

/* Runs the remaining deletes. Returns true when all are done, and false if one is pending. */
static bool run_deletes(struct purge_state *state)
{
    struct gb_loop *loop = state->home->loop;
    while (state->step < 2 + 2 * state->ids_len / GB_ORIGIN_KEPT_ID_BYTES) {
        const struct goblin_slice key = key_of_step(state);
        struct goblin_info info;
        /* Skip the key if the caller deletes it, and any other object that is absent. */
        if (state->step == 0 ? state->args.keeps_key
                             : gb_backend_stat(loop, key, &info) != GOBLIN_OK) {
            state->step++;
            continue;
        }
        state->change = (struct gb_change){
            .kind = GB_CHANGE_DELETE, .key = key, .done = on_deleted, .arg = state};
        if (state->step == 0 && state->args.version != 0) {
            state->change.options.condition = GOBLIN_IF_VERSION;
            state->change.options.if_version = state->args.version;
        }
        if (gb_backend_change(loop, &state->change) == GB_PENDING) {
            return false;
        }
        record_result(state);
    }
    return true;
}

static void finish_purge(struct purge_state *state)
{
    if (state->args.done != NULL) {
        state->args.done(state->args.arg, state->result);
    }
    gb_origin_loop_unref(state->home);
    free(state);
}

static void resume_purge(struct purge_state *state)
{
    if (run_deletes(state)) {
        finish_purge(state);
    }
}

static void on_deleted(struct gb_change *change)
{
    record_result(change->arg);
    resume_purge(change->arg);
}

/* Copies the variant ids from the key's marker. This edit only reads. */
static enum gb_edit_answer list_variants(struct gb_edit *edit, const struct goblin_info *info,
                                         struct goblin_slice meta, struct goblin_slice value)
{
    struct purge_state *state = edit->arg;
    struct gb_origin_kept kept;
    (void)value;
    gb_origin_kept_read(&kept, meta.data, info != NULL ? meta.len : 0, 0);
    state->ids_len = kept.variants.len;
    if (kept.variants.len > 0) {
        memcpy(state->ids, kept.variants.at, kept.variants.len);
    }
    return GB_EDIT_LEAVE;
}

static void on_variants_listed(struct gb_edit *edit)
{
    resume_purge(edit->arg);
}

static void on_pause_done(struct gb_job *job);

/* Invalidates the key's fills and starts the deletes, or schedules a retry if a fill is writing.
 * Returns true if the purge has finished, and false if a callback will continue it. */
static bool begin_purge(struct purge_state *state)
{
    struct gb_loop *loop = state->home->loop;
    if (state->args.version == 0 && !state->args.keeps_key &&
        gb_origin_invalidate_fills(state->home->origin, state->args.key, GB_ORIGIN_MATCH_KEY,
                                   &state->cutoff)) {
        state->job = (struct gb_job){.run = gb_origin_purge_pause, .done = on_pause_done};
        gb_work_submit(loop->work, loop, &state->job);
        return false;
    }
    if (gb_backend_edit(loop, &state->edit) == GB_PENDING) {
        return false;
    }
    return run_deletes(state);
}

static void on_pause_done(struct gb_job *job)
{
    struct purge_state *state = (struct purge_state *)(void *)job;
    if (begin_purge(state)) {
        finish_purge(state);
    }
}

int gb_origin_purge(struct gb_origin *origin, struct gb_loop *loop,
                    const struct gb_origin_purge *purge)
{
    struct gb_origin_loop *home = origin->loops[loop->number];
    if (home == NULL) {
        return GOBLIN_ECLOSED;
    }
    struct purge_state *state = malloc(sizeof(*state) + purge->key.len + GB_ORIGIN_SUFFIX_MAX);
    if (state == NULL) {
        return -ENOMEM;
    }
    *state = (struct purge_state){.home = home, .args = *purge, .result = GOBLIN_OK};
    memcpy(state->key, purge->key.data, purge->key.len);
    state->args.key.data = state->key;
    state->edit = (struct gb_edit){.key = state->args.key,
                                   .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                   .decide = list_variants,
                                   .done = on_variants_listed,
                                   .arg = state};
    if (!begin_purge(state)) {
        home->refs++;
        return GB_PENDING;
    }
    int result = state->result;
    free(state);
    return result;
}

bool gb_origin_purge_fills(struct gb_origin *origin, struct goblin_slice key,
                           enum gb_origin_match match, struct gb_origin_cutoff *cutoff)
{
    return !gb_origin_invalidate_fills(origin, key, match, cutoff);
}

void gb_origin_purge_pause(struct gb_job *job)
{
    (void)job;
    (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
}
