/*
 * The clear note is the object in which a server records a delayed clear of its store, so that the
 * clear survives a restart.
 *
 * Its value is empty, and its flags hold the time of the clear in seconds since 1970, rounded up.
 * It carries a mark that no protocol can set, so clients cannot forge it. Listings omit it. So do
 * backups, because a restored note would clear another store.
 */
#ifndef GB_BASE_CLEAR_NOTE_H
#define GB_BASE_CLEAR_NOTE_H

#include <string.h>

#define GB_CLEAR_NOTE_KEY  "\xffgb/clear-at"
#define GB_CLEAR_NOTE_MARK 0x40u

/* Returns whether the object with this key and these marks is the clear note. */
static inline bool gb_clear_note_matches(const void *key, size_t len, unsigned marks)
{
    return (marks & GB_CLEAR_NOTE_MARK) != 0 && len == sizeof(GB_CLEAR_NOTE_KEY) - 1 &&
           memcmp(key, GB_CLEAR_NOTE_KEY, len) == 0;
}

#endif
