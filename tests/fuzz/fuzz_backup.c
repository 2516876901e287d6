/* Fuzz: backups as they arrive. The input is taken as a stream, and also as the effects of a page,
 * which no mutation would get past the checksum. How it is cut must not matter. */
#include "backup/backup_parser.h"
#include "base/bits.h"
#include "fuzz/fuzz.h"

static int take(struct goblin_slice bytes, size_t step)
{
    struct gb_backup_parser intake = {.pages = 0};
    struct gb_inbuf in = gb_codec_reader(bytes);
    int rc = 0;
    while (rc == 0 && in.left > 0) {
        rc = gb_backup_parser_feed(&intake, gb_codec_get_raw(&in, gb_min(step, in.left)), NULL);
    }
    if (rc >= 0) {
        rc = gb_backup_parser_finish(&intake, NULL, NULL);
    }
    gb_backup_parser_fini(&intake);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_backup_page page = {.id = 1, .from_store = true, .effects = {data, size}};
    struct gb_inbuf in = gb_codec_reader(page.effects);
    struct gb_outbuf out = {.data = NULL};
    struct gb_effect effect;
    GB_ASSERT(take(page.effects, 7) == take(page.effects, SIZE_MAX));
    while (gb_effect_next_long(&in, &effect)) {
        gb_effect_update_totals(&page.state.totals, effect.key, NULL,
                                gb_effect_ends_value(&effect) ? &effect.info : NULL);
    }
    gb_backup_encode(&out, &page);
    GB_ASSERT(take(gb_codec_slice(&out), 5) < 0 || gb_codec_is_done(&in));
    out.data[size % out.len] ^= 1;
    GB_ASSERT(take(gb_codec_slice(&out), SIZE_MAX) < 0);
    gb_codec_free(&out);
    return 0;
}
