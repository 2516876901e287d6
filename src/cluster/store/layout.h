/* How a node divides its disk and memory, and the options of its two stores. */
#ifndef GB_CLUSTER_LAYOUT_H
#define GB_CLUSTER_LAYOUT_H

#include <limits.h>

#include "cluster/wire/effect.h"

/* In a node's directory. The file with the size marks it as whole. */
#define GB_LAYOUT_JOURNAL  "journal"
#define GB_LAYOUT_DATA     "data"
#define GB_LAYOUT_SIZE     "size"
#define GB_LAYOUT_RESIZING "size.resizing" /* the next `size`, while the stores change */

/* The advice for a member whose journal is lost. */
#define GB_LAYOUT_NEW_ID                                                                           \
    "a member has forgotten its votes and must come back under a new id: remove it from the "      \
    "cluster, then add a new node in an empty directory"

struct gb_layout_plan {
    char journal_dir[PATH_MAX];
    char data_dir[PATH_MAX];
    const char *dirs[2]; /* the two above */
    uint64_t size_bytes;
    uint64_t journal_size_bytes; /* of them */
    /* As `init` or `resize` recorded them. */
    struct gb_layout_record {
        bool present;          /* release 0.2 recorded none */
        uint64_t memory_bytes; /* 0: unknown */
        uint64_t name_hash;    /* of the cluster's --name; 0: unknown */
    } record;
    struct goblin_options journal;
    struct goblin_options data; /* memory_bytes is that of the server */
    struct gb_quota capacity;
    uint64_t journal_bytes; /* as in gb_node_options */
    uint64_t journal_entries;
    uint64_t window_bytes;
    uint64_t call_bytes; /* of requests and answers under way */
};

/* Sizes of 0 are the defaults. The plan points into itself. Errors are explained. */
int gb_layout_make(struct gb_layout_plan *plan, const char *dir, uint64_t size_bytes,
                   uint64_t memory_bytes, struct goblin_error *error);
/* With the recorded size of the node in `dir`. -ENOENT: there is no node. */
int gb_layout_load(struct gb_layout_plan *plan, const char *dir, uint64_t memory_bytes,
                   struct goblin_error *error);
/* Takes the sizes and the record from the text of GB_LAYOUT_SIZE. False: it is malformed. */
bool gb_layout_parse(struct gb_layout_plan *plan, const char *text);
/* -EINPROGRESS, with the command to run, if a resize of the node is unfinished. */
int gb_layout_check_settled(const char *dir, struct goblin_error *error);
/* What the quota may rise to: the capacity, as far as the recorded sizes give it too. */
struct gb_quota gb_layout_offer(const struct gb_layout_plan *plan);
/* Writes the contents of GB_LAYOUT_SIZE and syncs them. 0 or an errno. */
int gb_layout_write(const struct gb_layout_plan *plan, int fd);

#endif
