/*
 * What can be learnt of a node from its directory, without running it.
 *
 * A running node holds its journal locked. So it copies the few facts that --check-config and
 * `init --if-absent` need into the file `summary`, which may be deleted.
 *
 * Threads: one at a time. Errors are explained.
 */
#ifndef GB_CLUSTER_SURVEY_H
#define GB_CLUSTER_SURVEY_H

#include "cluster/cluster.h"
#include "cluster/store/journal.h"
#include "cluster/store/layout.h"

struct gb_survey {
    uint64_t id; /* 0: a running node of release 0.2 does not tell this and the next */
    uint64_t cluster_id;
    struct gb_quota quota;
    char peer[GB_KV_ADDRESS_MAX]; /* the node's own address; empty: it is not a member */
};

/* Opens the journal. If that is lost, the error tells how to replace the node. */
int gb_survey_open_journal(struct goblin **out, const struct goblin_options *options,
                           struct goblin_error *error);
/* Whether the journal's store is there. Locks nothing. */
int gb_survey_find_journal(const struct gb_layout_plan *plan, struct goblin_error *error);

/* With the newest members and quota in the journal, committed or not. 0 or an error. */
int gb_survey_journal(struct gb_survey *survey, struct gb_journal *journal);
/* Changes nothing. GOBLIN_MISS: the node is running, and has left no summary. */
int gb_survey_take(struct gb_survey *survey, const struct gb_layout_plan *plan, const char *dir,
                   struct goblin_error *error);
/* Rewrites the summary if `survey` differs from `written`. A failure only weakens the checks. */
void gb_survey_publish(struct gb_survey *written, const struct gb_survey *survey, const char *dir);

/* Where the node is to accept peers. */
int gb_survey_listen_address(const char **out, const struct gb_survey *survey,
                             const struct gb_cluster_options *options, struct goblin_error *error);

/* Whether `data` has too few keys for the journal's entries to complete it. */
bool gb_survey_lacks_keys(struct goblin *journal, struct goblin *data);

#endif
