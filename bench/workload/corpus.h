/*
 * The input of a benchmark: a corpus (objects with sizes and keys) and a schedule (the object that
 * each request reads). Both are made together from options, so that every engine gets the same
 * ones. "The study" is the published comparison described in docs/benchmarks/study-benchmarks.md.
 *
 * The same options and input files give the same corpus and schedule on every machine. Objects are
 * numbered 0..count-1, and are loaded into an engine in that order. The numbering is random, and so
 * unrelated to size and popularity, except that a trace's objects are numbered in order of first
 * appearance. Request counts are exact, not drawn at random: every object gets its share of the
 * requests, rounded to a whole number, and the requests are then shuffled.
 *
 * Threads: a finished corpus or schedule is immutable, and any number of threads may read it.
 *
 * Errors: -ENOMEM; -EINVAL, with a message that names the file and line if there is one; the errno
 * of a file that cannot be opened.
 */
#ifndef GB_BENCH_CORPUS_H
#define GB_BENCH_CORPUS_H

#include <stddef.h>
#include <stdint.h>

#include "goblin/error.h"

enum { GB_CORPUS_KEY_MAX = 4096 };

/* The totals of the study's original corpus and schedule (scale 1), and the memory that it gave
 * each engine. */
#define GB_STUDY_OBJECTS       UINT64_C(373165)
#define GB_STUDY_REQUESTS      UINT64_C(6141630)
#define GB_STUDY_OBJECT_BYTES  UINT64_C(66693472653)
#define GB_STUDY_REQUEST_BYTES UINT64_C(285757364203)
#define GB_STUDY_MEMORY_BYTES  (UINT64_C(5220) << 20)

struct gb_corpus {
    uint64_t count;
    uint64_t *sizes;      /* [count], bytes */
    uint64_t total_bytes; /* total of all sizes */
    uint64_t max_bytes;   /* the largest size */

    char *directory;       /* holds the objects as files; NULL if values are generated */
    char *key_text;        /* all keys, concatenated; NULL: derived from seed and object number */
    uint64_t *key_offsets; /* [count + 1], where each key starts in key_text */
    uint64_t seed;

    char description[256]; /* one line for reports */
};

struct gb_schedule {
    uint64_t count;
    uint32_t *objects;    /* [count], the object that each request reads */
    uint64_t total_bytes; /* total size of the values that the requests return */
};

enum gb_corpus_kind {
    GB_CORPUS_STUDY,  /* generated from the study's published distributions */
    GB_CORPUS_DEBIAN, /* names and sizes of the Debian package index on this machine */
    GB_CORPUS_DATA,   /* the regular files under `path` */
    GB_CORPUS_TRACE,  /* the request log `path`; see trace.h */
};

/* Describes a corpus and its schedule. A zero field selects its default, except for `scale` and
 * `zipf_exponent`, so start from gb_corpus_defaults. */
struct gb_corpus_options {
    enum gb_corpus_kind kind;
    const char *path; /* DATA: directory; TRACE: file; DEBIAN: index directory, NULL = apt's */
    const char *trace_format; /* a name from trace.h, NULL = guess from the file */
    /* Factor for the number of objects and requests; in (0, 1], or above 1 for STUDY only. */
    double scale;
    double zipf_exponent; /* in [0, 3]; 0 makes all objects equally popular; ignored for TRACE */
    uint64_t seed;
    /* 0: as many per object as in the study or, for TRACE, all requests for the objects that
     * `scale` keeps */
    uint64_t requests;
    bool is_each_once; /* read every object exactly once, in random order; `requests` is ignored */
    unsigned shifts;   /* how often popularity is reshuffled, at even intervals over the schedule */
    double scan_share; /* in [0, 1): the fraction of requests that scan all objects in order */
};

void gb_corpus_defaults(struct gb_corpus_options *options);

/*
 * Builds the corpus and schedule that `options` describe. `error` may be NULL.
 *
 * Owns: on success only, the caller frees them with gb_corpus_fini and gb_schedule_fini.
 */
[[nodiscard]] int gb_corpus_make(const struct gb_corpus_options *options, struct gb_corpus *corpus,
                                 struct gb_schedule *schedule, struct goblin_error *error);

void gb_corpus_fini(struct gb_corpus *corpus);
void gb_schedule_fini(struct gb_schedule *schedule);

/* Writes the key of `object`, without a terminating NUL, and returns its length. In a DATA corpus
 * the key is the file's path relative to corpus->directory. */
size_t gb_corpus_key(const struct gb_corpus *corpus, uint64_t object, char key[GB_CORPUS_KEY_MAX]);

#endif
