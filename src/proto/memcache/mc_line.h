/* Splits and parses one complete command line. Internal to the memcached parser. */
#ifndef GB_PROTO_MC_LINE_H
#define GB_PROTO_MC_LINE_H

#include "proto/memcache/mc_parse.h"

struct gb_mc_line {
    const char *base;
    size_t len;         /* without the line ending */
    uint64_t value_max; /* the largest value length that a command may declare */
    unsigned count;
    struct gb_mc_text words[GB_MC_WORDS_MAX];
};

#define GB_MC_BAD_LINE "CLIENT_ERROR bad command line format"

/* Turns the event into a refusal with the error response `text`. */
static inline void gb_mc_refuse(struct gb_mc_event *event, struct gb_mc_text text)
{
    event->kind = GB_MC_REFUSED;
    event->text = text;
}

/* Splits `data` at its spaces into line->words, and sets line->count. Stops after GB_MC_WORDS_MAX
 * words. */
void gb_mc_line_split(struct gb_mc_line *line, const char *data, size_t len);

/* Parses the line into event->request, which must be zeroed. Sets event->kind to GB_MC_REQUEST, to
 * GB_MC_REFUSED, or to GB_MC_CLOSE for an HTTP request. The keys of get, gets, gat and gats are
 * left to the caller. */
void gb_mc_line_parse(const struct gb_mc_line *line, struct gb_mc_event *event);

/* Parses the value length of a storage command.
 * Errors: -EINVAL, -ERANGE. */
int gb_mc_line_parse_size(const struct gb_mc_line *line, struct gb_mc_text word, uint64_t *size);

/* Parses the arguments of mg, ms, md, ma or me, or refuses the line. The caller has set
 * event->request.verb. */
void gb_mc_meta_parse(const struct gb_mc_line *line, struct gb_mc_event *event);

#endif
