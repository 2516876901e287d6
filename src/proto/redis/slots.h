/*
 * The slots of a Redis Cluster, and the *slot map*: the file that assigns them to servers. A key
 * belongs to one of 16,384 slots, by its hash. An operator gives the same file to each of several
 * independent caches, and raises its *generation* with every change:
 *
 *     generation 2
 *     10.0.0.1:6379 0-8191          # ranges or single slots, between blanks or commas
 *     10.0.0.2:6379 8192-16383
 *
 * Threads: any.
 */
#ifndef GB_PROTO_SLOTS_H
#define GB_PROTO_SLOTS_H

#include <stdint.h>

#include <goblin/goblin.h>

#define GB_SLOTS             16384u
#define GB_SLOTS_WORDS       (GB_SLOTS / 64) /* 64-bit words in a bitmap of all slots */
#define GB_SLOTS_SERVERS_MAX 1000u
#define GB_SLOTS_ADDRESS_MAX 128u /* including the terminating NUL */

/* A zeroed struct is empty. */
struct gb_slot_map {
    uint64_t generation;
    unsigned server_count;
    uint16_t owners[GB_SLOTS]; /* a position in `servers` plus one; 0: none */
    char servers[GB_SLOTS_SERVERS_MAX][GB_SLOTS_ADDRESS_MAX];
};

/* Returns the CRC-16 of the key modulo GB_SLOTS. If the key has a hash tag, a nonempty text between
 * its first `{` and the next `}`, only that text counts. */
unsigned gb_slots_of_key(struct goblin_slice key);
/* Returns the last slot of the range that starts at `first` and has one owner. */
unsigned gb_slots_range_end(const uint16_t owners[GB_SLOTS], unsigned first);

/* Returns whether the text is a HOST:PORT or [IPV6]:PORT that a client can connect to. */
bool gb_slots_is_address(const char *text);
/* Returns the server's number as in `owners`, or 0. Names are compared without their case. */
unsigned gb_slots_find_server(const struct gb_slot_map *map, const char *address);

/* Adds a line of the file to the map, and overwrites `line` in doing so. After the last line, call
 * gb_slots_check, which requires a generation and an owner for every slot. Both return GOBLIN_OK,
 * or GOBLIN_EOPTION with a message. */
int gb_slots_parse_line(struct gb_slot_map *map, char *line, struct goblin_error *error);
int gb_slots_check(const struct gb_slot_map *map, struct goblin_error *error);
/* Reads and checks a whole file into an empty map. Errors: also those of gb_textfile_open. */
int gb_slots_load(struct gb_slot_map *map, const char *path, struct goblin_error *error);

/* Returns a hash of the assignment of slots to addresses, by which two valid maps can be compared.
 * The generation and the order and layout of the lines do not change it. */
uint64_t gb_slots_hash(const struct gb_slot_map *map);

#endif
