/*
 * Computes the Redis Cluster slot of a key, and parses the *slot map*. Redis Cluster hashes each
 * key to one of 16,384 *slots*, and the map is a text file that gives every slot to exactly one
 * server. Its *generation* is a version number, which the operator raises with every change:
 *
 *     generation 2
 *     10.0.0.1:6379 0-8191          # ranges or single slots, between blanks or commas
 *     10.0.0.2:6379 8192-16383
 *
 * In the parsed map, owners[slot] is the server's index in `servers` plus one, or 0 for none.
 * slots.h describes the functions.
 */
#include "proto/redis/slots.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/address.h"
#include "base/explain.h"
#include "base/hash.h"
#include "base/textfile.h"

#define BLANKS " \t,"

/* CRC-16/XMODEM. Its polynomial, x^16 + x^12 + x^5 + 1, lets shifts replace a table. */
static unsigned crc16(const unsigned char *bytes, size_t len)
{
    unsigned crc = 0;
    for (size_t i = 0; i < len; i++) {
        unsigned top = (crc >> 8) ^ bytes[i];
        top ^= top >> 4;
        crc = (crc << 8 ^ top << 12 ^ top << 5 ^ top) & 0xffff;
    }
    return crc;
}

/* If the key has a nonempty *hash tag* in braces, only the tag is hashed. So {user1}.name and
 * {user1}.mail are in the same slot. */
unsigned gb_slots_of_key(struct goblin_slice key)
{
    const unsigned char *bytes = key.data;
    const unsigned char *open = key.len > 0 ? memchr(bytes, '{', key.len) : NULL;
    const unsigned char *close =
        open != NULL ? memchr(open, '}', key.len - (size_t)(open - bytes)) : NULL;
    const bool has_tag = close != NULL && close > open + 1;
    return (has_tag ? crc16(open + 1, (size_t)(close - open - 1)) : crc16(bytes, key.len)) %
           GB_SLOTS;
}

unsigned gb_slots_range_end(const uint16_t owners[GB_SLOTS], unsigned first)
{
    unsigned last = first;
    while (last + 1 < GB_SLOTS && owners[last + 1] == owners[first]) {
        last++;
    }
    return last;
}

/* Returns the text after a number of at most `max`, or NULL. */
static const char *parse_number(const char *text, uint64_t max, uint64_t *out)
{
    const char *at = text;
    for (*out = 0; *at >= '0' && *at <= '9'; at++) {
        const uint64_t digit = (uint64_t)(*at - '0');
        if (*out > (max - digit) / 10) {
            return NULL;
        }
        *out = *out * 10 + digit;
    }
    return at > text ? at : NULL;
}

bool gb_slots_is_address(const char *text)
{
    struct gb_address address;
    uint64_t port = 0;
    const size_t len = strlen(text);
    if (len >= GB_SLOTS_ADDRESS_MAX || !gb_address_split(&address, text, len) ||
        address.host_len == 0 || gb_address_is_bare_ipv6(&address) || address.port[0] == '0' ||
        parse_number(address.port, UINT16_MAX, &port) != text + len) {
        return false;
    }
    const size_t host_len = (size_t)address.host_len;
    for (size_t i = 0; i < host_len; i++) {
        if (!isalnum((unsigned char)address.host[i]) && strchr(".-_:", address.host[i]) == NULL) {
            return false;
        }
    }
    return strspn(address.host, "0.:") < host_len; /* refuses 0.0.0.0 and :: */
}

unsigned gb_slots_find_server(const struct gb_slot_map *map, const char *address)
{
    for (unsigned i = 0; i < map->server_count; i++) {
        if (strcasecmp(map->servers[i], address) == 0) {
            return i + 1;
        }
    }
    return 0;
}

/* ---- the file ------------------------------------------------------------------------------- */

static int parse_generation(struct gb_slot_map *map, char **rest, struct goblin_error *error)
{
    const char *word = strtok_r(NULL, BLANKS, rest);
    if (map->generation != 0) {
        return gb_explain_option(error, "the file has a generation already");
    }
    const char *end = word != NULL ? parse_number(word, INT64_MAX, &map->generation) : NULL;
    if (end != NULL && *end == '\0' && map->generation != 0 &&
        strtok_r(NULL, BLANKS, rest) == NULL) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error, "expected 'generation NUMBER', from 1 on");
}

/* Gives the slots of one word, such as "7" or "0-8191", to the server that was added last. */
static int parse_range(struct gb_slot_map *map, const char *word, struct goblin_error *error)
{
    uint64_t first = 0;
    const char *end = parse_number(word, GB_SLOTS - 1, &first);
    uint64_t last = first;
    if (end != NULL && *end == '-') {
        end = parse_number(end + 1, GB_SLOTS - 1, &last);
    }
    if (end == NULL || *end != '\0' || last < first) {
        return gb_explain_option(error, "'%.40s': expected SLOT or FIRST-LAST, from 0 to %u", word,
                                 GB_SLOTS - 1);
    }
    for (unsigned slot = (unsigned)first; slot <= last; slot++) {
        if (map->owners[slot] != 0) {
            return gb_explain_option(error, "slot %u belongs to %s already", slot,
                                     map->servers[map->owners[slot] - 1]);
        }
        map->owners[slot] = (uint16_t)map->server_count;
    }
    return GOBLIN_OK;
}

int gb_slots_parse_line(struct gb_slot_map *map, char *line, struct goblin_error *error)
{
    char *rest = NULL;
    line[strcspn(line, "#")] = '\0';
    const char *word = strtok_r(line, BLANKS, &rest);
    if (word == NULL) {
        return GOBLIN_OK;
    }
    if (strcasecmp(word, "generation") == 0) {
        return parse_generation(map, &rest, error);
    }
    if (!gb_slots_is_address(word)) {
        return gb_explain_option(error, "'%.60s': expected 'generation' or a server's HOST:PORT",
                                 word);
    }
    if (gb_slots_find_server(map, word) != 0) {
        return gb_explain_option(error, "%s has a line already", word);
    }
    if (map->server_count == GB_SLOTS_SERVERS_MAX) {
        return gb_explain_option(error, "a map has at most %u servers", GB_SLOTS_SERVERS_MAX);
    }
    (void)snprintf(map->servers[map->server_count++], GB_SLOTS_ADDRESS_MAX, "%s", word);
    int rc = GOBLIN_OK;
    while (rc == GOBLIN_OK && (word = strtok_r(NULL, BLANKS, &rest)) != NULL) {
        rc = parse_range(map, word, error);
    }
    return rc;
}

int gb_slots_check(const struct gb_slot_map *map, struct goblin_error *error)
{
    if (map->generation == 0) {
        return gb_explain_option(error, "the file has no line 'generation NUMBER'");
    }
    for (unsigned slot = 0; slot < GB_SLOTS; slot++) {
        if (map->owners[slot] == 0) {
            return gb_explain_option(error, "no line has the slots %u-%u", slot,
                                     gb_slots_range_end(map->owners, slot));
        }
    }
    return GOBLIN_OK;
}

int gb_slots_load(struct gb_slot_map *map, const char *path, struct goblin_error *error)
{
    struct gb_textfile file;
    int rc = gb_textfile_open(&file, path, error);
    if (rc < 0) {
        return rc;
    }
    for (char *line = NULL; rc >= 0 && (line = gb_textfile_next(&file)) != NULL;) {
        rc = gb_slots_parse_line(map, line, error);
    }
    if (rc >= 0) {
        rc = gb_slots_check(map, error);
    }
    if (file.line == 0) {
        file.line = 1;
    }
    if (rc < 0) {
        rc = gb_textfile_fail_at_line(&file, rc, error);
    }
    gb_textfile_close(&file);
    return rc;
}

uint64_t gb_slots_hash(const struct gb_slot_map *map)
{
    uint64_t hash = 0;
    for (unsigned slot = 0; slot < GB_SLOTS; slot = gb_slots_range_end(map->owners, slot) + 1) {
        const char *address = map->servers[map->owners[slot] - 1];
        unsigned char lower[GB_SLOTS_ADDRESS_MAX];
        size_t len = 0;
        for (; address[len] != '\0'; len++) {
            lower[len] = (unsigned char)tolower((unsigned char)address[len]);
        }
        hash = gb_hash_bytes((struct goblin_slice){lower, len}, hash + slot);
    }
    return hash;
}
