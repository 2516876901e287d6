/*
 * Formats the responses of memcached's text and meta protocols into the caller's buffer.
 *
 * Every function writes at `to` and returns the end of its output, without a terminating NUL.
 * Nothing checks bounds: the buffer must hold the matching GB_MC_*_MAX constant, or the length of
 * any text that the caller passes plus the fixed parts.
 */
#ifndef GB_PROTO_MC_WRITE_H
#define GB_PROTO_MC_WRITE_H

#include "proto/memcache/mc.h"

/* The longest outputs of gb_mc_write_unsigned or _signed, _value_head, _meta, _debug and _dump, in
 * this order. */
enum {
    GB_MC_NUMBER_MAX = 20,
    GB_MC_VALUE_HEAD_MAX = 6 + GB_MC_KEY_MAX + 3 * (1 + GB_MC_NUMBER_MAX) + 2,
    GB_MC_META_HEAD_MAX = 2 + (1 + GB_MC_NUMBER_MAX) + 6 * (2 + GB_MC_NUMBER_MAX) +
                          (1 + GB_MC_OPAQUE_MAX) + (2 + GB_MC_KEY_MAX + 4 + 2) + 6 + 2,
    GB_MC_DEBUG_MAX = 3 + GB_MC_KEY_MAX + 4 + 128,
    GB_MC_DUMP_MAX = 4 + 3 * GB_MC_KEY_MAX + 128,
};

char *gb_mc_write_text(char *to, struct gb_mc_text text);
char *gb_mc_write_unsigned(char *to, uint64_t value);
char *gb_mc_write_signed(char *to, int64_t value);

/* Writes `text` and \r\n. */
char *gb_mc_write_line(char *to, struct gb_mc_text text);

/* Writes "VALUE key flags size[ cas]\r\n", without the cas if `cas` is NULL. The caller appends the
 * value and \r\n. */
char *gb_mc_write_value_head(char *to, struct gb_mc_text key, uint32_t flags, uint64_t size,
                             const uint64_t *cas);

/* Writes "STAT name value\r\n". */
char *gb_mc_write_stat(char *to, struct gb_mc_text name, struct gb_mc_text value);

/* The attributes of an object that a meta response can report. */
struct gb_mc_object {
    uint64_t size;
    uint64_t cas;
    int64_t left_s;        /* seconds until it expires; -1: never */
    int64_t left_before_s; /* left_s before the flag T changed it; reported if t precedes T */
    uint64_t idle_s;       /* seconds since the last access */
    uint32_t client_flags;
    bool fetched; /* the object had been read before this request */
    bool won;     /* W: this client has won the right to recache the value */
    bool stale;   /* X: the value has been invalidated */
    bool sent;    /* Z: another client has already won that right */
};

/*
 * Writes the first line of the response to mg, ms, md or ma. It consists of `code`, the size if the
 * code is VA, and the fields that the request's flags select, in their order. If `object` is NULL,
 * only O and k are returned. After VA, the caller appends the value and \r\n.
 *
 * The codes are HD (success), VA (success with a value), EN (miss), NF (not found), NS (not stored)
 * and EX (the cas differs).
 */
char *gb_mc_write_meta(char *to, const struct gb_mc_request *request, const char code[2],
                       const struct gb_mc_object *object);

/* Writes the response to `me` for an object that exists. */
char *gb_mc_write_debug(char *to, const struct gb_mc_request *request,
                        const struct gb_mc_object *object);

/* Writes one line of `lru_crawler metadump`, with the key percent-encoded. */
char *gb_mc_write_dump(char *to, struct gb_mc_text key, const struct gb_mc_object *object,
                       int64_t expires_s);

/* Writes the key with all bytes percent-encoded except letters, digits and "-._~". The output is at
 * most three times as long as the key. */
char *gb_mc_write_key_encoded(char *to, struct gb_mc_text key);

/* Writes one line of `lru_crawler mgdump`, which is a valid mg command for the key. A key with
 * spaces or control characters is written in base64. */
char *gb_mc_write_mgdump(char *to, struct gb_mc_text key);

#endif
