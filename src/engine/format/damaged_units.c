/* Sets of damaged units: see damaged_units.h. */
#include "engine/format/damaged_units.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "engine/format/format.h"

int gb_damaged_units_add(struct gb_damaged_units *units, uint64_t unit)
{
    if (unit / 64 >= units->words) {
        size_t words = 2 * (size_t)(unit / 64 + 1);
        uint64_t *bits = realloc(units->bits, words * sizeof(*bits));
        if (bits == NULL) {
            return -ENOMEM;
        }
        memset(bits + units->words, 0, (words - units->words) * sizeof(*bits));
        *units = (struct gb_damaged_units){bits, words};
    }
    units->bits[unit / 64] |= UINT64_C(1) << unit % 64;
    return 0;
}

void gb_damaged_units_fini(struct gb_damaged_units *units)
{
    free(units->bits);
    *units = (struct gb_damaged_units){.bits = NULL};
}

bool gb_damaged_units_mark(const struct gb_damaged_units *units, uint64_t first, uint64_t count,
                           unsigned char *table)
{
    bool marked = false;
    for (uint64_t i = 0; units != NULL && i < count && (first + i) / 64 < units->words; i++) {
        if ((units->bits[(first + i) / 64] >> (first + i) % 64 & 1) != 0) {
            unsigned char *checksum = table + i * GB_SUM_SIZE;
            gb_store_le64(checksum, gb_marked_checksum(gb_load_le64(checksum)));
            marked = true;
        }
    }
    return marked;
}
