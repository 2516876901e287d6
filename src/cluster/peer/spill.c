/* A queue of bytes in a file: see spill.h. */
#include "cluster/peer/spill.h"

#include <errno.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/tempfile.h"

int gb_spill_append(struct gb_spill *spill, const char *dir, const struct goblin_slice *parts,
                    size_t count)
{
    int fd = spill->fd;
    if (spill->len == 0) {
        fd = gb_tempfile_open(dir);
    }
    if (fd < 0) {
        return fd;
    }
    size_t len = spill->len;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < count; len += parts[i++].len) {
        ssize_t written = 0;
        if (parts[i].len > 0) {
            written = pwrite(fd, parts[i].data, parts[i].len, (off_t)(spill->offset + len));
        }
        if (written != (ssize_t)parts[i].len) {
            rc = written < 0 ? -errno : -ENOSPC;
        }
    }
    if (rc == 0) {
        spill->fd = fd;
        spill->len = len;
    } else if (spill->len == 0) {
        (void)close(fd);
    }
    return rc;
}

int gb_spill_take(struct gb_spill *spill, struct gb_outbuf *out, size_t max_len)
{
    size_t len = gb_min(spill->len, max_len);
    unsigned char *to = gb_codec_extend(out, len);
    if (to == NULL) {
        return -ENOMEM;
    }
    ssize_t got = pread(spill->fd, to, len, (off_t)spill->offset);
    if (got != (ssize_t)len) {
        out->len -= len;
        return got < 0 ? -errno : -EIO;
    }
    if (len == spill->len) {
        gb_spill_clear(spill);
    } else {
        spill->offset += len;
        spill->len -= len;
    }
    return 0;
}

void gb_spill_clear(struct gb_spill *spill)
{
    if (spill->len > 0) {
        (void)close(spill->fd);
    }
    *spill = (struct gb_spill){.len = 0};
}
