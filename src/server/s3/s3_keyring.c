/* Reloads access keys when their file changes: see s3_keyring.h. */
#include "server/s3/s3_keyring.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/explain.h"
#include "server/loop/log.h"

#define CHECK_MS     1000
#define TICK_MS      50    /* two writes within this time may leave the same time stamp */
#define GRACE_MS     2000  /* how long the keys from before a change stay valid */
#define CUT_GRACE_MS 60000 /* the same, if the file ends in an unusable profile */
#define FORMER_MAX   32u

/* Identifies a version of the file. All zero: there is no regular file. */
struct stamp {
    uint64_t device;
    uint64_t inode;
    int64_t size_bytes;
    int64_t changed_ns;
};

/* Keys that a change of the file has replaced. */
struct former {
    struct gb_s3_keys *keys;
    int64_t until_ms;
};

struct gb_s3_keyring {
    struct gb_loop *loop;
    struct gb_s3_keys *current;
    struct former former[FORMER_MAX]; /* oldest first */
    size_t former_count;
    struct stamp stamp; /* of the file when it was last read */
    int64_t read_wall_ms;
    bool failed; /* the last read failed with an error that may be temporary */
    int64_t next_check_ms;
    char path[PATH_MAX];
};

static struct stamp take_stamp(const char *path)
{
    struct stat status;
    if (stat(path, &status) != 0 || !S_ISREG(status.st_mode)) {
        return (struct stamp){};
    }
    return (struct stamp){status.st_dev, status.st_ino, status.st_size,
                          status.st_ctim.tv_sec * INT64_C(1000000000) + status.st_ctim.tv_nsec};
}

/* Returns how long the file had been unchanged when it was last read. */
static int64_t age_ms(const struct gb_s3_keyring *ring)
{
    return llabs(ring->read_wall_ms - ring->stamp.changed_ns / 1000000);
}

static void report_skipped(const struct gb_s3_keyring *ring, const struct gb_s3_keys *keys)
{
    const struct gb_s3_keys_summary *summary = gb_s3_keys_summary(keys);
    for (size_t i = 0; i < summary->skipped_count; i++) {
        const struct gb_log_field fields[] = {
            GB_LOG_TEXT("file", ring->path),
            GB_LOG_NUMBER("line", summary->skipped[i].line),
            GB_LOG_TEXT("reason", summary->skipped[i].reason),
        };
        gb_log_event(ring->loop->log, GOBLIN_LOG_WARN, "profile_skipped", fields, 3);
    }
}

/* Drops the former keys whose grace period has ended at `now_ms`. */
static void expire_former(struct gb_s3_keyring *ring, int64_t now_ms)
{
    size_t kept = 0;
    for (size_t i = 0; i < ring->former_count; i++) {
        if (now_ms < ring->former[i].until_ms) {
            ring->former[kept++] = ring->former[i];
        } else {
            gb_s3_keys_unref(ring->former[i].keys);
        }
    }
    ring->former_count = kept;
}

int gb_s3_keyring_reload(struct gb_s3_keyring *ring, struct goblin_error *error)
{
    const struct stamp stamp = take_stamp(ring->path);
    struct gb_s3_keys *keys = NULL;
    int rc = gb_s3_keys_load(&keys, error);
    if (rc < 0) {
        return rc;
    }
    gb_s3_keys_unref(ring->current);
    ring->current = keys;
    expire_former(ring, INT64_MAX);
    ring->stamp = stamp;
    ring->read_wall_ms = ring->loop->wall_ms;
    if (ring->loop->number == 0) {
        report_skipped(ring, keys);
    }
    return GOBLIN_OK;
}

int gb_s3_keyring_create(struct gb_s3_keyring **out, struct gb_loop *loop,
                         struct goblin_error *error)
{
    struct gb_s3_keyring *ring = calloc(1, sizeof(*ring));
    if (ring == NULL) {
        return gb_explain_fail(error, -ENOMEM, "no memory for the access keys");
    }
    ring->loop = loop;
    gb_s3_keys_path(ring->path);
    int rc = gb_s3_keyring_reload(ring, error);
    if (rc < 0) {
        free(ring);
        return rc;
    }
    *out = ring;
    return GOBLIN_OK;
}

void gb_s3_keyring_destroy(struct gb_s3_keyring *ring)
{
    if (ring != NULL) {
        gb_s3_keys_unref(ring->current);
        expire_former(ring, INT64_MAX);
        free(ring);
    }
}

/* Adds the current keys to the former ones, valid until `grace_ms` after the file's change. No
 * older set stays valid for longer, and the oldest is dropped if the list is full. */
static void retire_current(struct gb_s3_keyring *ring, int64_t grace_ms)
{
    const int64_t until_ms = ring->loop->now_ms + grace_ms - age_ms(ring);
    if (ring->former_count == FORMER_MAX) {
        ring->former[0].until_ms = INT64_MIN;
        expire_former(ring, ring->loop->now_ms);
    }
    for (size_t i = 0; i < ring->former_count; i++) {
        if (until_ms < ring->former[i].until_ms) {
            ring->former[i].until_ms = until_ms;
        }
    }
    GB_DEV_ASSERT(ring->former_count < FORMER_MAX);
    ring->former[ring->former_count++] = (struct former){gb_s3_keys_ref(ring->current), until_ms};
}

/* Reloads the keys if the file may have changed. Returns true if it has replaced them. */
static bool refresh_keys(struct gb_s3_keyring *ring)
{
    const struct stamp stamp = take_stamp(ring->path);
    const bool changed = memcmp(&stamp, &ring->stamp, sizeof(stamp)) != 0;
    ring->next_check_ms = ring->loop->now_ms + CHECK_MS;
    /* An equal stamp proves nothing if the last read came within one tick of a write. */
    if (!changed && age_ms(ring) > TICK_MS && !ring->failed) {
        return false;
    }
    ring->stamp = stamp;
    ring->read_wall_ms = ring->loop->wall_ms;
    struct goblin_error error = {.text = "the credentials file is missing or has no usable key"};
    struct gb_s3_keys *keys = NULL;
    int rc = -ENOENT;
    if (stamp.changed_ns != 0) {
        rc = gb_s3_keys_load(&keys, &error);
    }
    ring->failed = rc == -EMFILE || rc == -ENFILE || rc == -ENOMEM || rc == -EIO;
    if (rc >= 0 && changed) {
        report_skipped(ring, keys);
    }
    if (rc >= 0 && gb_s3_keys_summary(keys)->file_key_count > 0) {
        if (changed) {
            retire_current(ring, gb_s3_keys_summary(keys)->ends_unusable ? CUT_GRACE_MS : GRACE_MS);
        }
        gb_s3_keys_unref(ring->current);
        ring->current = keys;
        return true;
    }
    gb_s3_keys_unref(keys);
    if (changed) {
        const struct gb_log_field field[] = {GB_LOG_TEXT("error", error.text)};
        gb_log_event(ring->loop->log, GOBLIN_LOG_WARN, "access_keys_kept", field, 1);
    }
    return false;
}

struct gb_s3_error gb_s3_keyring_verify(struct gb_s3_keyring *ring, struct gb_s3_client *client,
                                        const struct gb_s3_request *request,
                                        struct gb_s3_keys **keys)
{
    if (ring->loop->now_ms >= ring->next_check_ms) {
        (void)refresh_keys(ring);
    }
    struct gb_s3_error error = gb_s3_auth_verify(client, ring->current, request);
    if (error.status == 403 && refresh_keys(ring)) {
        error = gb_s3_auth_verify(client, ring->current, request);
    }
    expire_former(ring, ring->loop->now_ms);
    for (size_t i = 0; error.status == 403 && i < ring->former_count; i++) {
        if (gb_s3_auth_verify(client, ring->former[i].keys, request).status == 0) {
            *keys = gb_s3_keys_ref(ring->former[i].keys);
            return GB_S3_OK;
        }
    }
    *keys = gb_s3_keys_ref(ring->current);
    return error;
}
