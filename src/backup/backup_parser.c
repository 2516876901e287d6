/* Parses and verifies the bytes of a backup as they arrive. See backup_parser.h. */
#include "backup/backup_parser.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"

/* Explains an error and returns it. After the first page, a wrong magic or version means damage. */
static int explain_error(const struct gb_backup_parser *parser, int rc, struct goblin_error *error)
{
    if (rc == -ENOMEM) {
        return gb_explain_fail(error, rc, "%s", goblin_strerror(rc));
    }
    if (parser->pages == 0 && rc == GOBLIN_ENOTSTORE) {
        return gb_explain_fail(error, rc, "not a Goblin backup");
    }
    if (parser->pages == 0 && rc == GOBLIN_EFORMAT) {
        return gb_explain_fail(error, rc, "the backup is of a later release");
    }
    return gb_explain_fail(error, GOBLIN_ECORRUPT, "the backup is damaged in page %" PRIu64,
                           parser->pages);
}

static bool has_ended(const struct gb_backup_parser *parser)
{
    return parser->pages > 0 && parser->page.next == 0;
}

/* Returns whether the effect is valid at this point of a single store's backup, which has only PUTs
 * and consecutive PIECEs. Adds each complete value to the totals. */
static bool check_and_count(struct gb_backup_parser *parser, const struct gb_effect *effect)
{
    if (effect->kind == GB_EFFECT_PIECE) {
        if (effect->offset != 0 && effect->offset != parser->piece_offset) {
            return false;
        }
        parser->piece_offset =
            gb_effect_ends_value(effect) ? 0 : effect->offset + effect->value.len;
    } else if (effect->kind != GB_EFFECT_PUT) {
        return false;
    }
    if (gb_effect_ends_value(effect)) {
        gb_effect_update_totals(&parser->totals, effect->key, NULL, &effect->info);
    }
    return true;
}

/* Verifies the complete page in the buffer, passes on its effects and empties the buffer. */
static int parse_page(struct gb_backup_parser *parser, struct goblin_error *error)
{
    GB_DEV_ASSERT(!has_ended(parser));
    struct gb_backup_page *page = &parser->page;
    int rc = gb_backup_decode_next(page, gb_codec_slice(&parser->buffer));
    if (rc < 0) {
        return explain_error(parser, rc, error);
    }
    struct gb_inbuf in = gb_codec_reader(page->effects);
    struct gb_effect effect;
    page->effects = (struct goblin_slice){NULL, 0};
    while (gb_effect_next_long(&in, &effect)) {
        if (page->from_store && !check_and_count(parser, &effect)) {
            return explain_error(parser, GOBLIN_ECORRUPT, error);
        }
        gb_backup_find_offset(&effect, &parser->clock_offset_ms);
        gb_backup_find_loss(&effect, &page->unreadable);
        rc = parser->on_effect != NULL ? parser->on_effect(parser->arg, &effect, error) : 0;
        if (rc < 0) {
            return rc;
        }
    }
    /* gb_backup_decode_next has validated all effects. */
    GB_DEV_ASSERT(gb_codec_is_done(&in));
    /* The last page of a single store's backup has the totals of the whole stream. */
    if (page->from_store && page->next == 0 &&
        memcmp(&parser->totals, &page->state.totals, sizeof(parser->totals)) != 0) {
        return explain_error(parser, GOBLIN_ECORRUPT, error);
    }
    parser->pages++;
    parser->buffer.len = 0;
    return 0;
}

int gb_backup_parser_feed(struct gb_backup_parser *parser, struct goblin_slice bytes,
                          struct goblin_error *error)
{
    struct gb_outbuf *buffer = &parser->buffer;
    struct gb_inbuf in = gb_codec_reader(bytes);
    parser->bytes += bytes.len;
    for (;;) {
        /* Fill the buffer to `len`: first the prefix, and then the page whose length it gives. */
        size_t len = GB_BACKUP_PREFIX;
        int rc = buffer->len < len ? 0 : gb_backup_page_length(buffer->data, &len);
        if (buffer->failed) {
            rc = -ENOMEM;
        } else if (has_ended(parser) && in.left > 0) {
            rc = GOBLIN_ECORRUPT; /* bytes follow the last page */
        }
        if (rc < 0) {
            return explain_error(parser, rc, error);
        }
        GB_DEV_ASSERT(buffer->len <= len);
        if (buffer->len == len) {
            rc = parse_page(parser, error);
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

int gb_backup_parser_finish(const struct gb_backup_parser *parser,
                            struct goblin_backup_result *result, struct goblin_error *error)
{
    if (parser->bytes < GB_BACKUP_PREFIX) {
        return explain_error(parser, GOBLIN_ENOTSTORE, error);
    }
    if (!has_ended(parser)) {
        return gb_explain_fail(error, -ENODATA,
                               "the backup is incomplete: it ends after %" PRIu64 " bytes",
                               parser->bytes);
    }
    if (result != NULL) {
        *result = (struct goblin_backup_result){.objects = parser->page.state.totals.keys,
                                                .bytes = parser->bytes,
                                                .unreadable = parser->page.unreadable};
    }
    return 0;
}

void gb_backup_parser_fini(struct gb_backup_parser *parser)
{
    gb_codec_free(&parser->buffer);
}
