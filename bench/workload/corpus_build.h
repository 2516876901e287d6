/*
 * The corpus builder: a growing set of objects with a hash table that finds them by key. This
 * header also declares the functions that list each kind of corpus.
 */
#ifndef GB_BENCH_CORPUS_BUILD_H
#define GB_BENCH_CORPUS_BUILD_H

#include <stddef.h>
#include <stdint.h>

#include "bench/workload/corpus.h"

struct gb_corpus_build {
    struct gb_corpus corpus; /* the objects so far; gb_corpus_build_finish moves it out */
    uint64_t capacity;       /* objects that corpus.sizes and key_offsets can hold */
    uint64_t key_capacity;   /* bytes allocated for corpus.key_text */
    uint32_t *table;         /* open addressing; a slot holds the object number + 1, or 0 if free */
    /* Slots in `table`: a power of two, or 0 before the first key. */
    uint64_t table_size;
};

void gb_corpus_build_init(struct gb_corpus_build *build);
void gb_corpus_build_fini(struct gb_corpus_build *build); /* not needed after finish */

/*
 * Sets *object to the number of the key's object, adding an object of size 0 if the key is new.
 *
 * Errors: -ENOMEM; -E2BIG at 2^32 - 1 objects; -EINVAL for a key that is empty or longer than
 * GB_CORPUS_KEY_MAX.
 */
[[nodiscard]] int gb_corpus_build_intern(struct gb_corpus_build *build, const char *key,
                                         size_t key_len, uint32_t *object);

/* Returns the hash that the table uses. The trace reader also uses it to sample objects by key. */
uint64_t gb_corpus_build_hash(const char *key, size_t key_len, uint64_t seed);

/* Keeps `keep` randomly chosen objects and renumbers them in random order. With keep >= count it
 * only shuffles. Errors: -ENOMEM. */
[[nodiscard]] int gb_corpus_build_sample(struct gb_corpus_build *build, uint64_t keep,
                                         uint64_t seed);

/* Moves the corpus into *corpus, computes its total and maximum size, and frees the builder. */
void gb_corpus_build_finish(struct gb_corpus_build *build, struct gb_corpus *corpus);

/* Add to `build` the packages of the Debian indexes in `directory`, or the files below `directory`.
 * Both return 0 or a negative errno. */
int gb_corpus_debian_list(struct gb_corpus_build *build, const char *directory,
                          struct goblin_error *error);
int gb_corpus_data_list(struct gb_corpus_build *build, const char *directory,
                        struct goblin_error *error);

/*
 * Generates the sizes of the study's objects at options->scale, and divides `requests` among them.
 *
 * Owns: the caller frees *counts, which holds the number of requests for each object. Errors:
 * -ENOMEM.
 */
int gb_corpus_study_list(struct gb_corpus_build *build, const struct gb_corpus_options *options,
                         uint64_t requests, uint32_t **counts);

#endif
