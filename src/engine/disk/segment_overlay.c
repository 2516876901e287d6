/*
 * Applies and frees the *overlay* of a segment, one of the files of the log. An overlay is a list
 * of byte ranges that a killed process did not get to write, and that the next open has recovered
 * into RAM. Reads of the segment see them in place of the file's bytes. See segment_overlay.h.
 */
#include "engine/disk/segment_overlay.h"

#include <stdlib.h>
#include <string.h>

#include "base/bits.h"

void gb_segment_overlay_apply(const struct gb_segment_overlay *overlay, uint64_t offset,
                              unsigned char *to, uint64_t len)
{
    for (; overlay != NULL; overlay = overlay->next) {
        uint64_t from = gb_max(offset, overlay->offset);
        uint64_t end = gb_min(offset + len, overlay->offset + overlay->len);
        if (from < end) {
            memcpy(to + (from - offset), overlay->bytes + (from - overlay->offset), end - from);
        }
    }
}

void gb_segment_overlay_free(struct gb_segment_overlay **overlay)
{
    while (*overlay != NULL) {
        struct gb_segment_overlay *next = (*overlay)->next;
        free(*overlay);
        *overlay = next;
    }
}
