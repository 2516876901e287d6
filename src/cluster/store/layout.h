/*
 * Divides a node's disk space and memory between its two stores and its buffers. It derives the
 * stores' options and the node's capacity, and reads and writes the file that records the sizes.
 */
#ifndef GB_CLUSTER_LAYOUT_H
#define GB_CLUSTER_LAYOUT_H

#include <limits.h>

#include "cluster/wire/effect.h"

/* Names in a node's directory. The size file is written last, so it marks the node as complete. */
#define GB_LAYOUT_JOURNAL   "journal"
#define GB_LAYOUT_DATA      "data"
#define GB_LAYOUT_SIZE      "size"
#define GB_LAYOUT_RESIZING  "size.resizing" /* the next size file, while a resize is unfinished */
#define GB_LAYOUT_AWAIT_ALL "await-all"     /* see host/founding.h */

/* The advice in error messages about a member whose journal is lost. */
#define GB_LAYOUT_NEW_ID                                                                           \
    "a member has forgotten its votes and must come back under a new id: remove it from the "      \
    "cluster, then add a new node in an empty directory"

struct gb_layout_plan {
    char journal_dir[PATH_MAX];
    char data_dir[PATH_MAX];
    const char *dirs[2]; /* point to the two paths above */
    uint64_t size_bytes;
    uint64_t journal_size_bytes; /* the journal's share of size_bytes */
    /* The settings that `init` or `resize` recorded in the size file. */
    struct gb_layout_record {
        bool present;          /* false for release 0.2, which recorded none */
        uint64_t memory_bytes; /* 0: unknown */
        uint64_t name_hash;    /* hash of the cluster's --name; 0: unknown */
    } record;
    struct goblin_options journal;
    struct goblin_options data; /* its memory_bytes is the budget of the whole server */
    /* The data that the node can hold. */
    struct gb_quota capacity;
    uint64_t journal_bytes; /* this and the next two: see struct gb_node_options */
    uint64_t journal_entries;
    uint64_t retained_bytes;
    uint64_t window_bytes;
    uint64_t call_bytes; /* memory for pending requests and responses */
    uint64_t node_bytes; /* the memory that the server does not get */
    uint64_t key_bytes;  /* the data store's memory for `capacity.keys` keys */
};

#define GB_LAYOUT_KEY_OVERHEAD 96u /* the planned memory for a key, without its bytes */

/* Makes the plan for a node of the given disk and memory size; 0 selects the default. The plan
 * contains pointers into itself, so it must not be moved. Returns GOBLIN_OK, or GOBLIN_EOPTION with
 * a message. */
int gb_layout_make(struct gb_layout_plan *plan, const char *dir, uint64_t size_bytes,
                   uint64_t memory_bytes, struct goblin_error *error);
/* Like gb_layout_make, but with the sizes that are recorded for the node in `dir`. Also fails if
 * the size file cannot be read or is malformed; -ENOENT means that there is no node. */
int gb_layout_load(struct gb_layout_plan *plan, const char *dir, uint64_t memory_bytes,
                   struct goblin_error *error);
/* Returns a node's memory of which its server gets at least `server_bytes`. */
uint64_t gb_layout_memory_for(const struct gb_layout_plan *plan, uint64_t server_bytes);
/* Parses the text of the size file into the plan's two sizes and its record. Returns false if the
 * text is malformed. */
bool gb_layout_parse(struct gb_layout_plan *plan, const char *text);
/* Returns GOBLIN_OK, or -EINPROGRESS if a resize of the node is unfinished. The message then names
 * the command that finishes it. */
int gb_layout_check_no_resize(const char *dir, struct goblin_error *error);
/* Returns the largest quota that this node supports when the leader raises it (ADR 39). That is the
 * capacity, limited to the capacity with the recorded sizes. A field is 0 if the size on which it
 * depends was not recorded. */
struct gb_quota gb_layout_offered_quota(const struct gb_layout_plan *plan);
/* Writes the text of the size file to `fd` and syncs it. Returns 0 or a negative errno. */
int gb_layout_write(const struct gb_layout_plan *plan, int fd);

/* Returns whether the plan lacks the memory for the copies of the longest values. */
static inline bool gb_layout_is_small(const struct gb_layout_plan *plan)
{
    return plan->window_bytes < GB_KV_BYTES_MAX;
}

#endif
