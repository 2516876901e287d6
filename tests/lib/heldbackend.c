/* A backend that holds back one write: see heldbackend.h. */
#include "lib/heldbackend.h"

#include <stdatomic.h>

#include "server/backend/backend.h"

enum { WORKERS = 4 };

static struct {
    struct gb_backend_ops ops;
    const struct gb_backend_ops *local;
    struct gb_work *work;
    const char *dir;
    _Atomic enum gb_held_write wanted;
    /* Set last, so that it publishes the rest to the test's thread. NULL: nothing waits. */
    struct gb_loop *_Atomic loop;
    struct gb_post post;
    struct gb_change *change;
    struct gb_change decided; /* what `edit` wants stored */
    struct gb_edit *edit;
} held;

static bool takes(enum gb_held_write write)
{
    return atomic_compare_exchange_strong(&held.wanted, &write, GB_HELD_NOTHING);
}

static int hold_change(struct gb_loop *loop, struct gb_change *change)
{
    held.change = change;
    change->loop = loop;
    atomic_store(&held.loop, loop);
    return GB_PENDING;
}

static int on_change(struct gb_backend *backend, struct gb_loop *loop, struct gb_change *change)
{
    if (change->kind == GB_CHANGE_PUT && takes(GB_HELD_PUT)) {
        return hold_change(loop, change);
    }
    return held.local->change(backend, loop, change);
}

static void edit_stored(struct gb_change *change)
{
    held.edit->result = change->result;
    held.edit->done(held.edit);
}

/* Only an edit that creates its object is held. */
static int on_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit)
{
    const struct goblin_slice none = {};
    struct goblin_info info;
    if (atomic_load(&held.wanted) != GB_HELD_EDIT ||
        held.local->stat(backend, loop, edit->key, &info) == GOBLIN_OK ||
        edit->decide(edit, NULL, none, none) != GB_EDIT_STORE || !takes(GB_HELD_EDIT)) {
        return held.local->edit(backend, loop, edit);
    }
    held.edit = edit;
    held.decided = (struct gb_change){
        .key = edit->key, .value = edit->value, .options = edit->options, .done = edit_stored};
    held.decided.options.condition = GOBLIN_IF_ABSENT;
    return hold_change(loop, &held.decided);
}

static void on_destroy(struct gb_backend *backend)
{
    gb_work_destroy(held.work);
    held.local->destroy(backend);
}

static int create(struct gb_backend **out, void *arg, struct goblin *store, struct gb_log *log,
                  struct goblin_error *error)
{
    (void)arg;
    (void)log;
    (void)error;
    assert_int_equal(gb_work_create(&held.work, WORKERS), GOBLIN_OK);
    const struct gb_backend_local_options options = {
        .store = store, .work = held.work, .spool_dir = held.dir, .streams = WORKERS};
    assert_int_equal(gb_backend_create_local(out, &options), GOBLIN_OK);
    held.local = (*out)->ops;
    held.ops = *held.local;
    held.ops.change = on_change;
    held.ops.edit = on_edit;
    held.ops.destroy = on_destroy;
    (*out)->ops = &held.ops;
    return GOBLIN_OK;
}

void gb_held_install(struct gb_serve *serve, enum gb_held_write write)
{
    held.dir = serve->dir;
    atomic_store(&held.wanted, write);
    serve->options.create_backend = create;
}

bool gb_held_is_waiting(void)
{
    return atomic_load(&held.loop) != NULL;
}

static void carry_out(struct gb_post *post)
{
    struct gb_change *change = held.change;
    (void)post;
    if (held.local->change(change->loop->backend, change->loop, change) != GB_PENDING) {
        change->done(change);
    }
}

void gb_held_release(void)
{
    struct gb_loop *loop = atomic_exchange(&held.loop, NULL);
    if (loop != NULL) {
        held.post.run = carry_out;
        gb_loop_post(loop, &held.post);
    }
}
