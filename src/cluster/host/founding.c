/* The conditions under which a new node helps to found its cluster. */
#include "cluster/host/founding.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cluster/host/directory.h"

#define AWAIT_ALL "await-all"

/* ---- the file ------------------------------------------------------------------------------ */

static const char *path_of(char path[PATH_MAX], const char *dir)
{
    (void)snprintf(path, PATH_MAX, "%s/" AWAIT_ALL, dir);
    return path;
}

int gb_founding_require_all(const char *dir)
{
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        return -errno;
    }
    int fd = openat(dir_fd, AWAIT_ALL, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0640);
    int rc = fd >= 0 && fsync(dir_fd) == 0 ? 0 : -errno;
    if (fd >= 0) {
        gb_directory_give(dir, fd);
        (void)close(fd);
    }
    (void)close(dir_fd);
    return rc;
}

bool gb_founding_requires_all(const char *dir)
{
    char path[PATH_MAX];
    return access(path_of(path, dir), F_OK) == 0 || errno != ENOENT;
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
        (void)unlink(path_of(path, founding->dir));
    }
    founding->rule = GB_FOUNDING_OVER;
    founding->count = 0;
}

/* ---- replies ------------------------------------------------------------------------------- */

static struct gb_founding_peer *find_peer(struct gb_founding *founding, uint64_t id)
{
    for (unsigned i = 0; i < founding->count; i++) {
        if (founding->peers[i].id == id) {
            return &founding->peers[i];
        }
    }
    return NULL;
}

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

static bool is_rival(const struct gb_founding *founding, const struct gb_greeting *greeting)
{
    return greeting != NULL && greeting->phase != GB_PHASE_BLANK &&
           greeting->cluster_id != founding->cluster_id &&
           gb_greeting_may_be_named(greeting, founding->name_hash);
}

static int await_all(struct gb_founding *founding)
{
    bool recorded = founding->rule == GB_FOUNDING_AWAIT_ALL;
    founding->rule = GB_FOUNDING_AWAIT_ALL;
    return recorded ? 0 : gb_founding_require_all(founding->dir);
}

/* A rival that stops answering stays a rival. */
int gb_founding_note_attempt(struct gb_founding *founding, uint64_t id,
                             const struct gb_greeting *greeting, bool accepted)
{
    struct gb_founding_peer *peer = find_peer(founding, id);
    if (peer == NULL) {
        return 0;
    }
    if (is_rival(founding, greeting)) {
        peer->reply = GB_FOUNDING_RIVAL;
        peer->rival_id = greeting->cluster_id;
        return await_all(founding);
    }
    if (peer->reply == GB_FOUNDING_OURS || peer->reply == GB_FOUNDING_REMOVED ||
        (peer->reply == GB_FOUNDING_RIVAL && greeting == NULL)) {
        return 0;
    }
    if (accepted && greeting != NULL) { /* format 1 has no roster to wait for */
        peer->reply = greeting->sender.format == 1 ? GB_FOUNDING_OURS : GB_FOUNDING_PENDING;
    } else {
        peer->reply = GB_FOUNDING_SILENT;
    }
    return 0;
}

/* A roster has a hint if the receiver is no member, and an entry if it once was removed. */
static bool tells_of_removal(const struct gb_message *roster, uint64_t id)
{
    bool removed = roster->hint != 0;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry entry;
    while (gb_roster_next_entry(&in, &entry)) {
        removed |= entry.id == id && entry.since > 0;
    }
    return removed;
}

int gb_founding_note_message(struct gb_founding *founding, const struct gb_sender *from,
                             struct goblin_slice bytes)
{
    struct gb_founding_peer *peer = find_peer(founding, from->id);
    struct gb_message message;
    if (peer == NULL || !gb_message_decode(&message, bytes) || message.type != GB_MESSAGE_ROSTER) {
        return 0;
    }
    bool removed = tells_of_removal(&message, founding->id);
    peer->reply = removed ? GB_FOUNDING_REMOVED : GB_FOUNDING_OURS;
    return removed ? await_all(founding) : 0;
}

bool gb_founding_admits(const struct gb_founding *founding, struct goblin_slice bytes)
{
    struct gb_message message;
    if (founding->rule == GB_FOUNDING_OVER || !gb_message_decode(&message, bytes) ||
        message.type == GB_MESSAGE_ROSTER) {
        return true;
    }
    if (find_reply(founding, GB_FOUNDING_RIVAL) != NULL) {
        return false;
    }
    /* A leader, or a candidate with a log, shows that the others have founded the cluster. */
    bool founds =
        message.type == GB_MESSAGE_VOTED || (message.type == GB_MESSAGE_VOTE && message.index <= 1);
    return !founds || (find_reply(founding, GB_FOUNDING_PENDING) == NULL &&
                       find_reply(founding, GB_FOUNDING_REMOVED) == NULL &&
                       gb_founding_wait(founding).cause == GB_KV_WAIT_NONE);
}

/* ---- reasons ------------------------------------------------------------------------------- */

struct gb_kv_wait gb_founding_wait(const struct gb_founding *founding)
{
    const struct gb_founding_peer *rival = find_reply(founding, GB_FOUNDING_RIVAL);
    const struct gb_founding_peer *silent = find_reply(founding, GB_FOUNDING_SILENT);
    if (rival != NULL) {
        return (struct gb_kv_wait){GB_KV_WAIT_RIVAL, rival->id};
    }
    return silent != NULL && founding->rule == GB_FOUNDING_AWAIT_ALL
               ? (struct gb_kv_wait){GB_KV_WAIT_ANSWER, silent->id}
               : (struct gb_kv_wait){GB_KV_WAIT_NONE, 0};
}

bool gb_founding_explain(struct gb_founding *founding, int64_t now_ms, char *text, size_t size)
{
    const struct gb_kv_wait wait = gb_founding_wait(founding);
    const struct gb_founding_peer *rival = find_reply(founding, GB_FOUNDING_RIVAL);
    bool removed = find_reply(founding, GB_FOUNDING_REMOVED) != NULL;
    if (rival != NULL) {
        (void)snprintf(text, size,
                       "not founding a cluster: node %" PRIu64 " belongs to another cluster of "
                       "this name, %016" PRIx64 ". To join that one, create this node again with "
                       "--join and an unused id, and add it. If both are new, create them with "
                       "the same members and sizes",
                       rival->id, rival->rival_id);
    } else if (removed) {
        (void)snprintf(text, size,
                       "not founding a cluster: it exists already, and has removed node %" PRIu64
                       ". Create this node again with --join and an unused id, and add it",
                       founding->id);
    } else if (wait.cause == GB_KV_WAIT_ANSWER) {
        (void)snprintf(text, size, "not founding a cluster before node %" PRIu64 " has answered",
                       wait.id);
    }
    return (removed || wait.cause != GB_KV_WAIT_NONE) &&
           gb_complaint_raise(&founding->complaint, text, now_ms);
}
