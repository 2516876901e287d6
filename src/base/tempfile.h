/*
 * Creates temporary files that have no name, and so disappear when they are closed or the process
 * dies.
 *
 * Most file systems offer O_TMPFILE for that. Where it is missing, as on FUSE and NFS, the file is
 * created under a random name, which is removed at once.
 *
 * Threads: any. Blocks: while the file system is frozen.
 */
#ifndef GB_BASE_TEMPFILE_H
#define GB_BASE_TEMPFILE_H

enum { GB_TEMPFILE_NAME_BYTES = 40 };

/* Opens a new, empty file in `dir` for reading and writing. Returns its descriptor, or a negative
 * errno. */
int gb_tempfile_open(const char *dir);

/* Replacements for open(2) and unlink(2). `open` returns a descriptor or a negative errno. */
struct gb_tempfile_calls {
    int (*open)(void *arg, const char *path, int flags);
    void (*unlink)(void *arg, const char *path);
    void *arg;
};

/* Like gb_tempfile_open, with further `flags` and through the caller's functions. */
int gb_tempfile_open_with(const struct gb_tempfile_calls *calls, const char *dir, int flags);

/* FUSE and NFS keep a removed file under a hidden name while it is open, and a crash of the host
 * leaves the hidden file behind. This removes such files from `dir`, which no other process may be
 * using. */
void gb_tempfile_remove_leftovers(const char *dir);

/* Writes a new name of the form ".goblin-RANDOM.partial" to `name`. Returns 0 or -EIO. */
int gb_tempfile_choose_name(char name[GB_TEMPFILE_NAME_BYTES]);

#endif
