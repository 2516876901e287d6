/* Fuzz: backup files. The input is read as a file, and also as the effects of a well-formed page,
 * which no mutation would get past the checksum. */
#include "cluster/store/backup_file.h"
#include "fuzz/fuzz.h"

static int read_file(struct goblin_slice bytes)
{
    struct gb_outbuf copy = {.data = NULL};
    struct gb_backup_page state;
    gb_codec_put_raw(&copy, bytes);
    FILE *file = fmemopen(copy.data, copy.len, "r");
    GB_ASSERT(file != NULL);
    int rc = gb_backup_file_read(file, "input", NULL, &state, NULL);
    (void)fclose(file);
    gb_codec_free(&copy);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct gb_backup_page page = {.id = 1, .effects = {data, size}};
    struct gb_inbuf in = gb_codec_reader(page.effects);
    struct gb_outbuf out = {.data = NULL};
    struct gb_effect effect;
    while (gb_effect_next(&in, &effect)) {
    }
    (void)read_file(page.effects);
    gb_backup_encode(&out, &page);
    GB_ASSERT((read_file(gb_codec_slice(&out)) == 0) == gb_codec_is_done(&in));
    out.data[size % out.len] ^= 1;
    GB_ASSERT(read_file(gb_codec_slice(&out)) < 0);
    gb_codec_free(&out);
    return 0;
}
