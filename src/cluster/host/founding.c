/*
 * Decides when a new node may take part in its cluster's first election. founding.h describes the
 * method.
 */
#include "cluster/host/founding.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "cluster/host/directory.h"

/* ---- the file `await-all` ------------------------------------------------------------------- */

static const char *await_all_path(char path[PATH_MAX], const char *dir)
{
    (void)snprintf(path, PATH_MAX, "%s/" GB_LAYOUT_AWAIT_ALL, dir);
    return path;
}

int gb_founding_require_all(const char *dir)
{
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        return -errno;
    }
    int fd = openat(dir_fd, GB_LAYOUT_AWAIT_ALL, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0640);
    int rc = fd >= 0 && fsync(dir_fd) == 0 ? 0 : -errno;
    if (fd >= 0) {
        gb_directory_set_owner(dir, fd);
        (void)close(fd);
    }
    (void)close(dir_fd);
    return rc;
}

bool gb_founding_requires_all(const char *dir)
{
    char path[PATH_MAX];
    return access(await_all_path(path, dir), F_OK) == 0 || errno != ENOENT;
}

void gb_founding_init(struct gb_founding *founding, const char *dir, const struct gb_greeting *own,
                      const struct gb_kv_members *members)
{
    *founding = (struct gb_founding){.dir = dir,
                                     .id = own->sender.id,
                                     .cluster_id = own->cluster_id,
                                     .name_hash = own->name_hash};
    if (own->phase != GB_PHASE_FOUNDING) {
        return;
    }
    founding->rule = gb_founding_requires_all(dir) ? GB_FOUNDING_AWAIT_ALL : GB_FOUNDING_TRY_ALL;
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].id != own->sender.id) {
            founding->peers[founding->count++].id = members->list[i].id;
        }
    }
}

void gb_founding_end(struct gb_founding *founding)
{
    char path[PATH_MAX];
    if (founding->rule == GB_FOUNDING_AWAIT_ALL) {
        (void)unlink(await_all_path(path, founding->dir));
    }
    founding->rule = GB_FOUNDING_DONE;
    founding->count = 0;
}

/* ---- the state of the other members --------------------------------------------------------- */

static struct gb_founding_peer *find_peer(struct gb_founding *founding, uint64_t id)
{
    for (unsigned i = 0; i < founding->count; i++) {
        if (founding->peers[i].id == id) {
            return &founding->peers[i];
        }
    }
    return NULL;
}

/* Returns the first member in the state `reply`, or NULL. */
static const struct gb_founding_peer *find_reply(const struct gb_founding *founding,
                                                 enum gb_founding_reply reply)
{
    for (unsigned i = 0; i < founding->count; i++) {
        if (founding->peers[i].reply == reply) {
            return &founding->peers[i];
        }
    }
    return NULL;
}

/* Returns whether the greeting, with which a peer introduces itself on a connection, comes from a
 * node of another cluster that may have the same name. An unknown name matches every name. */
static bool is_other_cluster(const struct gb_founding *founding, const struct gb_greeting *greeting)
{
    return greeting != NULL && greeting->phase != GB_PHASE_BLANK &&
           greeting->cluster_id != founding->cluster_id &&
           gb_greeting_name_may_match(greeting, founding->name_hash);
}

/* Switches to GB_FOUNDING_AWAIT_ALL and records that in the directory. Returns 0 or a negative
 * errno. */
static int await_all(struct gb_founding *founding)
{
    GB_DEV_ASSERT(founding->rule != GB_FOUNDING_DONE);
    bool recorded = founding->rule == GB_FOUNDING_AWAIT_ALL;
    founding->rule = GB_FOUNDING_AWAIT_ALL;
    if (recorded) {
        return 0;
    }
    return gb_founding_require_all(founding->dir);
}

int gb_founding_on_dial_result(struct gb_founding *founding, uint64_t id,
                               const struct gb_greeting *greeting, bool accepted)
{
    struct gb_founding_peer *peer = find_peer(founding, id);
    if (peer == NULL) {
        return 0;
    }
    if (is_other_cluster(founding, greeting)) {
        peer->reply = GB_FOUNDING_OTHER_CLUSTER;
        peer->other_cluster_id = greeting->cluster_id;
        return await_all(founding);
    }
    /* A later attempt does not undo what a roster has shown. A member of another cluster that stops
     * responding still counts as a member of that cluster. */
    if (peer->reply == GB_FOUNDING_SAME_CLUSTER || peer->reply == GB_FOUNDING_REMOVED ||
        (peer->reply == GB_FOUNDING_OTHER_CLUSTER && greeting == NULL)) {
        return 0;
    }
    if (accepted && greeting != NULL) {
        peer->reply = GB_FOUNDING_PENDING;
    } else {
        peer->reply = GB_FOUNDING_UNREACHED;
    }
    return 0;
}

/* Returns whether a roster shows that node `id`, its receiver, was removed. In a roster message,
 * the general-purpose field `hint` is nonzero if the receiver is not a member now. An entry's
 * `removed_index` is nonzero if that id was removed at some time. */
static bool reports_removal(const struct gb_message *roster, uint64_t id)
{
    bool removed = roster->hint != 0;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry entry;
    while (gb_roster_next_entry(&in, &entry)) {
        if (entry.id == id && entry.removed_index > 0) {
            removed = true;
        }
    }
    return removed;
}

int gb_founding_on_message(struct gb_founding *founding, const struct gb_sender *from,
                           struct goblin_slice bytes)
{
    struct gb_founding_peer *peer = find_peer(founding, from->id);
    struct gb_message message;
    if (peer == NULL || !gb_message_decode(&message, bytes) || message.type != GB_MESSAGE_ROSTER) {
        return 0;
    }
    bool removed = reports_removal(&message, founding->id);
    peer->reply = removed ? GB_FOUNDING_REMOVED : GB_FOUNDING_SAME_CLUSTER;
    if (removed) {
        return await_all(founding);
    }
    return 0;
}

bool gb_founding_admits(const struct gb_founding *founding, struct goblin_slice bytes)
{
    struct gb_message message;
    /* A malformed message passes, so that the node rejects it. */
    if (founding->rule == GB_FOUNDING_DONE || !gb_message_decode(&message, bytes) ||
        message.type == GB_MESSAGE_ROSTER) {
        return true;
    }
    if (find_reply(founding, GB_FOUNDING_OTHER_CLUSTER) != NULL) {
        return false;
    }
    /* Only the messages of a first election are held back: vote requests (GB_MESSAGE_VOTE) and
     * their responses (GB_MESSAGE_VOTED). A message from a leader, or from a candidate whose log
     * goes beyond index 1, shows that the other members have founded the cluster. */
    bool is_first_election =
        message.type == GB_MESSAGE_VOTED || (message.type == GB_MESSAGE_VOTE && message.index <= 1);
    return !is_first_election || (find_reply(founding, GB_FOUNDING_PENDING) == NULL &&
                                  find_reply(founding, GB_FOUNDING_REMOVED) == NULL &&
                                  gb_founding_wait_reason(founding).cause == GB_KV_WAIT_NONE);
}

/* ---- reasons for waiting -------------------------------------------------------------------- */

struct gb_kv_wait gb_founding_wait_reason(const struct gb_founding *founding)
{
    const struct gb_founding_peer *other = find_reply(founding, GB_FOUNDING_OTHER_CLUSTER);
    const struct gb_founding_peer *unreached = find_reply(founding, GB_FOUNDING_UNREACHED);
    if (other != NULL) {
        return (struct gb_kv_wait){GB_KV_WAIT_OTHER_CLUSTER, other->id};
    }
    return unreached != NULL && founding->rule == GB_FOUNDING_AWAIT_ALL
               ? (struct gb_kv_wait){GB_KV_WAIT_RESPONSE, unreached->id}
               : (struct gb_kv_wait){GB_KV_WAIT_NONE, 0};
}

bool gb_founding_format_warning(struct gb_founding *founding, int64_t now_ms, char *text,
                                size_t size)
{
    const struct gb_kv_wait wait = gb_founding_wait_reason(founding);
    const struct gb_founding_peer *other = find_reply(founding, GB_FOUNDING_OTHER_CLUSTER);
    bool removed = find_reply(founding, GB_FOUNDING_REMOVED) != NULL;
    if (other != NULL) {
        (void)snprintf(text, size,
                       "not founding a cluster: node %" PRIu64 " belongs to another cluster of "
                       "this name, %016" PRIx64 ". To join that one, create this node again with "
                       "--join and an unused id, and add it. If both are new, create them with "
                       "the same members and sizes",
                       other->id, other->other_cluster_id);
    } else if (removed) {
        (void)snprintf(text, size,
                       "not founding a cluster: it exists already, and has removed node %" PRIu64
                       ". Create this node again with --join and an unused id, and add it",
                       founding->id);
    } else if (wait.cause == GB_KV_WAIT_RESPONSE) {
        (void)snprintf(text, size, "not founding a cluster before node %" PRIu64 " has answered",
                       wait.id);
    }
    return (removed || wait.cause != GB_KV_WAIT_NONE) &&
           gb_warning_raise(&founding->warning, text, now_ms);
}
