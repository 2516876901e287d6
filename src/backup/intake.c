/* Checking the bytes of a backup as they arrive. */
#include "backup/intake.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"

static int explain(const struct gb_intake *intake, int rc, struct goblin_error *error)
{
    if (rc == -ENOMEM) {
        return gb_explain_fail(error, rc, "%s", goblin_strerror(rc));
    }
    if (intake->pages == 0 && rc == GOBLIN_ENOTSTORE) {
        return gb_explain_fail(error, rc, "not a Goblin backup");
    }
    if (intake->pages == 0 && rc == GOBLIN_EFORMAT) {
        return gb_explain_fail(error, rc, "the backup is of a later release");
    }
    return gb_explain_fail(error, GOBLIN_ECORRUPT, "the backup is damaged in page %" PRIu64,
                           intake->pages);
}

static bool has_ended(const struct gb_intake *intake)
{
    return intake->pages > 0 && intake->page.next == 0;
}

/* Whether a store's backup may have this effect here. */
static bool count(struct gb_intake *intake, const struct gb_effect *effect)
{
    if (effect->kind == GB_EFFECT_PIECE) {
        if (effect->offset != 0 && effect->offset != intake->run_bytes) {
            return false;
        }
        intake->run_bytes = gb_effect_ends_value(effect) ? 0 : effect->offset + effect->value.len;
    } else if (effect->kind != GB_EFFECT_PUT) {
        return false;
    }
    if (gb_effect_ends_value(effect)) {
        gb_effect_count(&intake->counted, effect->key, NULL, &effect->info);
    }
    return true;
}

static int take_page(struct gb_intake *intake, struct goblin_error *error)
{
    struct gb_backup_page *page = &intake->page;
    int rc = gb_backup_decode_next(page, gb_codec_slice(&intake->buffer));
    if (rc < 0) {
        return explain(intake, rc, error);
    }
    struct gb_inbuf in = gb_codec_reader(page->effects);
    struct gb_effect effect;
    page->effects = (struct goblin_slice){NULL, 0};
    while (gb_effect_next_long(&in, &effect)) {
        if (page->of_store && !count(intake, &effect)) {
            return explain(intake, GOBLIN_ECORRUPT, error);
        }
        gb_backup_find_offset(&effect, &intake->clock_offset_ms);
        gb_backup_find_loss(&effect, &page->unreadable);
        rc = intake->on_effect != NULL ? intake->on_effect(intake->arg, &effect, error) : 0;
        if (rc < 0) {
            return rc;
        }
    }
    if (page->of_store && page->next == 0 &&
        memcmp(&intake->counted, &page->state.totals, sizeof(intake->counted)) != 0) {
        return explain(intake, GOBLIN_ECORRUPT, error);
    }
    intake->pages++;
    intake->buffer.len = 0;
    return 0;
}

int gb_intake_feed(struct gb_intake *intake, struct goblin_slice bytes, struct goblin_error *error)
{
    struct gb_outbuf *buffer = &intake->buffer;
    struct gb_inbuf in = gb_codec_reader(bytes);
    intake->bytes += bytes.len;
    for (;;) {
        size_t len = GB_BACKUP_PREFIX;
        int rc = buffer->len < len ? 0 : gb_backup_measure(buffer->data, &len);
        rc = buffer->failed ? -ENOMEM : has_ended(intake) && in.left > 0 ? GOBLIN_ECORRUPT : rc;
        if (rc < 0) {
            return explain(intake, rc, error);
        }
        if (buffer->len == len) {
            rc = take_page(intake, error);
            if (rc < 0) {
                return rc;
            }
        } else if (in.left > 0) {
            gb_codec_put_raw(buffer, gb_codec_get_raw(&in, gb_min(in.left, len - buffer->len)));
        } else {
            return 0;
        }
    }
}

int gb_intake_finish(const struct gb_intake *intake, struct goblin_backup_result *result,
                     struct goblin_error *error)
{
    if (intake->bytes < GB_BACKUP_PREFIX) {
        return explain(intake, GOBLIN_ENOTSTORE, error);
    }
    if (!has_ended(intake)) {
        return gb_explain_fail(error, -ENODATA,
                               "the backup is incomplete: it ends after %" PRIu64 " bytes",
                               intake->bytes);
    }
    if (result != NULL) {
        *result = (struct goblin_backup_result){.objects = intake->page.state.totals.keys,
                                                .bytes = intake->bytes,
                                                .unreadable = intake->page.unreadable};
    }
    return 0;
}

void gb_intake_fini(struct gb_intake *intake)
{
    gb_codec_free(&intake->buffer);
}
