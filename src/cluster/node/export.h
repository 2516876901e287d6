/* The stream of objects and log effects of a copy or a backup. export.c describes the method. */
#ifndef GB_CLUSTER_EXPORT_H
#define GB_CLUSTER_EXPORT_H

#include "cluster/node/node_internal.h"

/* Ends the previous export, and begins one with the walk and the effects after `index`. Returns
 * false, and begins nothing, while a job of the previous export still runs. */
bool gb_export_begin(struct gb_node *node, struct gb_export *export,
                     const struct gb_store_walk *walk, uint64_t index);
/* Frees the export's memory, now or when its job ends. */
void gb_export_end(struct gb_node *node, struct gb_export *export);

/* Starts to read the next objects if that is due. Returns whether gb_export_take may be called. */
bool gb_export_advance(struct gb_node *node, struct gb_export *export);
/*
 * Appends the objects that were read to node->body, and then about `log_bytes` of effects at most.
 *
 * Errors: GB_KV_EREAD if an entry cannot be read. -ENOMEM; if node->body has failed, the export
 * cannot continue. Any other error is that of reading the walk's current object, and is returned
 * only if the effects have caught up. The caller may then skip the object; otherwise it is read
 * again.
 */
int gb_export_take(struct gb_node *node, struct gb_export *export, size_t log_bytes);

/* Must precede each change of an object. */
void gb_export_changed(struct gb_export *export, const struct gb_effect *effect);
/* Threads: the job's. */
void gb_export_run_job(struct gb_node *node, struct gb_export *export);
void gb_export_end_job(struct gb_node *node, struct gb_export *export);

#endif
