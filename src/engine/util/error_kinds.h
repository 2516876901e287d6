/*
 * The two kinds of errno. Either the device failed, and what lies on it may be lost; or the process
 * lacks a right or a resource, which says nothing of the data. A lack is reported by its own name,
 * never drops an object, sets a segment aside or retires a drive, and ends when its cause does.
 */
#ifndef GB_ENGINE_ERROR_KINDS_H
#define GB_ENGINE_ERROR_KINDS_H

#include <errno.h>
#include <stdbool.h>
#include <stdint.h>

#include <goblin/error.h>

/* A lack of space in the file system. */
static inline bool gb_error_is_no_space(int fault)
{
    return fault == -ENOSPC || fault == -EDQUOT;
}

/* A lack that stops an operation before it reaches the file. After any other, a failed sync may
 * have dropped what it was to write. */
static inline bool gb_error_is_no_access(int fault)
{
    switch (fault) {
    case -EACCES:
    case -EPERM:
    case -EMFILE:
    case -ENFILE:
    case -ENAMETOOLONG:
    case -ELOOP:
    case -ETXTBSY:
    case -ENOKEY:
    case -EKEYEXPIRED:
    case -EKEYREVOKED:
    case -EKEYREJECTED:
        return true;
    default:
        return false;
    }
}

/* What is not listed counts against the device: -EIO, -ENXIO, -EUCLEAN, a file that is gone. */
static inline bool gb_error_is_resource(int fault)
{
    switch (fault) {
    case -EROFS:
    case -EFBIG:
    case -EMLINK:
    case -ENOMEM:
    case -ENOBUFS:
    case -ENOLCK:
    case -EAGAIN:
    case -EINTR:
    case -ECANCELED:
    case -ENOSYS:
    case -EOPNOTSUPP:
        return true;
    default:
        return gb_error_is_no_space(fault) || gb_error_is_no_access(fault);
    }
}

/* An error of the system, as opposed to a verdict on bytes that were read (GOBLIN_ECORRUPT,
 * ...). */
static inline bool gb_error_is_errno(int64_t result)
{
    return result < 0 && result > GOBLIN_ENOTSTORE;
}

/* An error that a bad block can cause. A file that is gone may be on a volume that will return. */
static inline bool gb_error_is_device(int64_t fault)
{
    return !gb_error_is_resource((int)fault) && fault != -ENOENT;
}

/* The error of a failed read. Linux reports a medium error as -ENODATA, which within the engine
 * means that an offset is past the end of a segment. */
static inline int gb_error_of_read(int64_t result)
{
    return result == -ENODATA ? -EIO : (int)result;
}

#endif
