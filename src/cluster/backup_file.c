/* Backup files: writing the pages that a node serves, and reading them back. */
#include "cluster/backup_file.h"

#include <errno.h>
#include <string.h>

#include "base/explain.h"

static int explain(struct goblin_error *error, int rc, const char *name, uint64_t pages)
{
    if (rc == GOBLIN_ENOTSTORE && pages == 0) {
        return gb_explain_fail(error, rc, "%s: not a cluster backup", name);
    }
    if (rc == GOBLIN_EFORMAT && pages == 0) {
        return gb_explain_fail(error, rc, "%s: the backup is of a later release", name);
    }
    if (rc == GOBLIN_ECORRUPT || rc == GOBLIN_ENOTSTORE || rc == GOBLIN_EFORMAT) {
        return gb_explain_fail(error, GOBLIN_ECORRUPT, "%s: the backup is damaged in page %llu",
                               name, (unsigned long long)pages);
    }
    return gb_explain_fail(error, rc, "%s: %s", name,
                           rc == -ENODATA ? "the backup is incomplete" : goblin_strerror(rc));
}

/* ---- reading ------------------------------------------------------------------------------- */

static int read_more(FILE *file, struct gb_outbuf *buffer, size_t len)
{
    unsigned char *to = gb_codec_extend(buffer, len);
    if (to == NULL) {
        return -ENOMEM;
    }
    return fread(to, 1, len, file) == len ? 0 : ferror(file) ? -errno : -ENODATA;
}

static int read_page(FILE *file, struct gb_outbuf *buffer, struct gb_backup_page *page)
{
    size_t len = 0;
    buffer->len = 0;
    int rc = read_more(file, buffer, GB_BACKUP_PREFIX);
    rc = rc == -ENODATA && page->id == 0 ? GOBLIN_ENOTSTORE : rc;
    rc = rc < 0 ? rc : gb_backup_measure(buffer->data, &len);
    rc = rc < 0 ? rc : read_more(file, buffer, len - GB_BACKUP_PREFIX);
    return rc < 0 ? rc : gb_backup_decode_next(page, gb_codec_slice(buffer));
}

int gb_backup_file_read(FILE *file, const char *name, struct gb_data *data, struct gb_state *state,
                        struct goblin_error *error)
{
    struct gb_outbuf buffer = {.data = NULL};
    struct gb_backup_page page = {.id = 0};
    uint64_t pages = 0;
    int rc = 0;
    while (rc >= 0 && (pages == 0 || page.next != 0)) {
        rc = read_page(file, &buffer, &page);
        struct gb_inbuf effects = gb_codec_reader(page.effects);
        rc = rc < 0 || data == NULL ? rc : gb_data_apply(data, &effects);
        pages += rc >= 0;
    }
    gb_codec_free(&buffer);
    *state = page.state;
    rc = rc >= 0 && fgetc(file) != EOF ? GOBLIN_ECORRUPT : rc;
    return rc < 0 ? explain(error, rc, name, pages) : 0;
}

/* ---- writing ------------------------------------------------------------------------------- */

int gb_cluster_backup(const struct gb_cluster_backup_source *source, FILE *file, uint64_t *keys,
                      struct goblin_error *error)
{
    struct gb_backup_page page = {.id = 0};
    for (uint64_t pages = 0; pages == 0 || page.next != 0; pages++) {
        struct goblin_slice bytes = {NULL, 0};
        int rc = source->fetch(source->arg, page.next, &bytes, error);
        if (rc < 0) {
            return rc;
        }
        rc = gb_backup_decode_next(&page, bytes);
        if (rc < 0) {
            return explain(error, rc, "the node's answer", pages);
        }
        if (fwrite(bytes.data, 1, bytes.len, file) != bytes.len) {
            return gb_explain_fail(error, -errno, "writing the backup: %s", strerror(errno));
        }
    }
    *keys = page.state.totals.keys;
    return GOBLIN_OK;
}
