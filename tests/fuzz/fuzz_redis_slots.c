/*
 * Fuzzes the parser of a slot map, the text file that assigns the hash slots of a Redis Cluster to
 * servers (proto/redis/slots.h). A map that is accepted must give every slot to a server with a
 * valid address. The input also serves as a key, whose slot must be in range.
 */
#include <stdlib.h>

#include "fuzz/fuzz.h"
#include "proto/redis/slots.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_slot_map *map = calloc(1, sizeof(*map));
    char *text = calloc(1, size + 1);
    struct goblin_error error;
    GB_ASSERT(map != NULL && text != NULL);
    if (size > 0) {
        memcpy(text, data, size);
    }
    GB_ASSERT(gb_slots_of_key((struct goblin_slice){data, size}) < GB_SLOTS);
    int rc = GOBLIN_OK;
    for (char *rest = text; rc == GOBLIN_OK && rest != NULL;) {
        rc = gb_slots_parse_line(map, strsep(&rest, "\n"), &error);
    }
    if (rc == GOBLIN_OK && gb_slots_check(map, &error) == GOBLIN_OK) {
        for (unsigned slot = 0; slot < GB_SLOTS; slot = gb_slots_range_end(map->owners, slot) + 1) {
            const char *address = map->servers[map->owners[slot] - 1];
            GB_ASSERT(gb_slots_is_address(address));
            GB_ASSERT(gb_slots_find_server(map, address) == map->owners[slot]);
        }
        (void)gb_slots_hash(map);
    }
    free(text);
    free(map);
    return 0;
}
