/*
 * Temporary files without a name, on any file system.
 *
 * Where O_TMPFILE is missing, as on FUSE and NFS, the file is created under a random name, which is
 * removed at once.
 *
 * Threads: any. Blocks: while the file system is frozen.
 */
#ifndef GB_BASE_TEMPFILE_H
#define GB_BASE_TEMPFILE_H

enum { GB_TEMPFILE_NAME_BYTES = 40 };

/* Opens a new, empty file in `dir` for reading and writing. Returns its descriptor, or a negative
 * errno. */
int gb_tempfile_open(const char *dir);

/* Replacements for open(2), which returns a negative errno here, and for unlink(2). */
struct gb_tempfile_calls {
    int (*open)(void *arg, const char *path, int flags);
    void (*unlink)(void *arg, const char *path);
    void *arg;
};

/* Like gb_tempfile_open, with further `flags` and through the caller's functions. */
int gb_tempfile_open_with(const struct gb_tempfile_calls *calls, const char *dir, int flags);

/* FUSE and NFS keep a removed file under a hidden name while it is open, and a crash of the host
 * leaves that. Removes such files from `dir`, which only this process may use. */
void gb_tempfile_remove_leftovers(const char *dir);

/* Writes ".goblin-RANDOM.partial". Returns 0 or -EIO. */
int gb_tempfile_choose_name(char name[GB_TEMPFILE_NAME_BYTES]);

#endif
