/* The state of full copies and backups. Only the node's thread uses it. */
#ifndef GB_CLUSTER_COPY_STATE_H
#define GB_CLUSTER_COPY_STATE_H

#include "cluster/node/node.h"
#include "cluster/store/journal.h"
#include "cluster/store/store_walk.h"

enum gb_export_state {
    GB_EXPORT_NONE,
    GB_EXPORT_IDLE, /* the next job may start */
    GB_EXPORT_READING,
    GB_EXPORT_READY,    /* objects or effects wait to be taken */
    GB_EXPORT_COMPLETE, /* all has been taken */
};

/* The stream of a copy or a backup (export.c). */
struct gb_export {
    enum gb_node_job job;
    enum gb_export_state state;
    /* The last entry whose effects are included so far. */
    uint64_t index;
    size_t offset;        /* the bytes of the next entry's effects that are included too */
    unsigned gentle_jobs; /* so many more jobs make way for writes */
    /* Hashes of the keys that got long values since the last job began. */
    struct gb_outbuf rewritten;

    /* While the job runs, it owns these, except for the constant walk.piece_bytes. */
    struct gb_store_walk walk;
    struct gb_outbuf objects;
    int error; /* that ended the job, or 0 */
};

/* The copy that this node receives. */
struct gb_copy_in {
    uint64_t id; /* of the request; 0: no copy is requested */
    uint64_t source;
    uint64_t walk_id;
    /* The number of chunks received. All must have the same `walk_id`. */
    uint64_t chunks;
    uint64_t index; /* every key received is at least as new as this entry */
    /* Where an interrupted copy continues: now, after the running sync, and after a crash. */
    struct gb_journal_copy reached;
    struct gb_journal_copy syncing;
    struct gb_journal_copy saved;
    uint64_t unsynced_bytes;
    int64_t progress_ms;
    bool complete; /* all chunks have arrived, and the store is being synced */
    /* A finished copy can continue from any snapshot up to this index. Reset to 0 as soon as an
     * entry is applied to the copy. */
    uint64_t valid_through;
    int64_t requested_ms;
    int64_t damaged_leader_ms; /* since when this node has been leading with a damaged store */
    uint64_t offered_index;    /* an offered snapshot that the log does not reach */
    int64_t offered_until_ms;  /* until when that offer counts as current */
};

/* The time for which a member may receive a copy while others wait (copy_send.c). */
struct gb_copy_turn {
    uint64_t member; /* 0: none */
    int64_t began_ms;
    int64_t length_ms;
};

/* The copy that this node sends. */
struct gb_copy_out {
    struct gb_copy_turn turn;
    uint64_t to; /* the receiver; 0: no copy is being sent */
    uint64_t id;
    uint64_t walk_id;
    unsigned flags;          /* that every chunk has */
    uint64_t snapshot_index; /* the leader's snapshot when the last chunk was sent */
    /* The numbers of chunks sent and acknowledged. */
    uint64_t sent;
    uint64_t acknowledged;
    uint64_t window; /* the limit on chunks in flight */
    /* The receiver's last known log index, to detect progress after the last chunk. */
    uint64_t match;
    int64_t progress_ms;
    int64_t offered_ms;
    int64_t paused_until_ms; /* set after a failed read */
};

/* The backup that this node serves. A new backup replaces it. */
struct gb_backup_source {
    uint64_t id;    /* 0: none */
    uint64_t epoch; /* the view's epoch at the start; a change interrupts the backup */
    uint64_t pages;
    uint64_t current_space;   /* the node's applied_space when the pages last reached its state */
    struct gb_outbuf omitted; /* the keys whose values are lost, each with a length prefix */
};

#endif
