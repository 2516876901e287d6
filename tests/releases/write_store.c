/* Writes a small store with every kind of record:
 * write_store hashed|packed cache|store|volatile closed|killed DIR... */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/batch.h>
#include <goblin/writer.h>

#define YEAR_2100_MS INT64_C(4102444800000)

static unsigned char bytes[1500000];

static void must(int rc)
{
    if (rc != GOBLIN_OK) {
        fprintf(stderr, "write_store: %s\n", goblin_strerror(rc));
        exit(1);
    }
}

static struct goblin_slice key(char text[32], const char *kind, unsigned round)
{
    return (struct goblin_slice){text, (size_t)snprintf(text, 32, "%s-%u", kind, round)};
}

/* Different for each size, and compressible, so that the archives stay small. */
static struct goblin_slice value(size_t len)
{
    for (size_t i = 0; i < len; i++) {
        bytes[i] = (unsigned char)(len + i / 1000);
    }
    return (struct goblin_slice){bytes, len};
}

static void write_round(struct goblin *store, unsigned round)
{
    char text[32];
    char other[32];
    const struct goblin_put_options rich = {
        .meta = {"metadata", 8}, .expires_ms = YEAR_2100_MS + round, .flags = 7, .marks = 5};
    must(goblin_put(store, key(text, "empty", round), value(0), NULL, NULL));
    must(goblin_put(store, key(text, "small", round), value(100 + round), &rich, NULL));
    must(goblin_put(store, key(text, "aligned", round), value(20000 + round), NULL, NULL));
    must(goblin_put(store, key(text, "extents", round), value(1400000 + round), &rich, NULL));
    must(goblin_put(store, key(text, "replaced", round), value(10), NULL, NULL));
    must(goblin_put(store, key(text, "replaced", round), value(20), NULL, NULL));
    must(goblin_put(store, key(text, "deleted", round), value(30), NULL, NULL));
    must(goblin_delete(store, key(text, "deleted", round), NULL));
    must(goblin_put(store, key(text, "touched", round), value(40), NULL, NULL));
    must(goblin_touch(store, key(text, "touched", round), YEAR_2100_MS, GOBLIN_DURABILITY_NONE));
    must(goblin_put(store, key(other, "batch-deleted", round), value(50), NULL, NULL));
    struct goblin_change changes[] = {
        {.key = key(text, "batched", round), .value = value(60), .options = &rich},
        {.key = key(other, "batch-deleted", round), .remove = true},
    };
    must(goblin_batch_commit(store, changes, 2, GOBLIN_DURABILITY_SYNCED, NULL));
}

static enum goblin_mode mode_of(const char *name)
{
    if (strcmp(name, "volatile") == 0) {
        return GOBLIN_MODE_VOLATILE;
    }
    return strcmp(name, "store") == 0 ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
}

int main(int argc, char **argv)
{
    if (argc < 5) {
        fputs("usage: write_store hashed|packed cache|store|volatile closed|killed DIR...\n",
              stderr);
        return 2;
    }
    struct goblin_options options = GOBLIN_OPTIONS_INIT;
    options.dirs = (const char *const *)argv + 4;
    options.dir_count = (size_t)argc - 4;
    options.create = true;
    options.size_bytes = 32 << 20;
    options.index = strcmp(argv[1], "packed") == 0 ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
    options.mode = mode_of(argv[2]);
    struct goblin *store = NULL;
    must(goblin_open(&store, &options, NULL));
    must(goblin_put(store, GOBLIN_LITERAL("cleared"), value(1), NULL, NULL));
    must(goblin_clear(store));
    write_round(store, 1);
    must(goblin_checkpoint(store));
    write_round(store, 2);
    if (strcmp(argv[3], "closed") == 0) {
        must(goblin_close(store));
        return 0;
    }
    struct goblin_writer *writer = NULL;
    must(goblin_writer_begin(&writer, store, GOBLIN_LITERAL("unfinished"), 1400000, NULL));
    must(goblin_writer_write(writer, bytes, 1200000));
    must(goblin_sync(store));
    return raise(SIGKILL);
}
