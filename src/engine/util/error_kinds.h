/*
 * Classifies errno values into two kinds (ADR 30). After a *device error*, data on the device may
 * be lost. A *resource error* means that the process lacks a permission or a resource, and implies
 * nothing about the data. A resource error is reported under its own errno and ends when its cause
 * does. It never drops an object, sets a segment aside or retires a drive.
 */
#ifndef GB_ENGINE_ERROR_KINDS_H
#define GB_ENGINE_ERROR_KINDS_H

#include <errno.h>
#include <stdint.h>

#include <goblin/error.h>

/* Returns whether the error means that the file system or the quota is full. */
static inline bool gb_error_is_no_space(int error)
{
    return error == -ENOSPC || error == -EDQUOT;
}

/* Returns whether this is a resource error that stops an operation before it reaches the file.
 * After any other error, a failed sync may have dropped the data that it should have written. */
static inline bool gb_error_is_no_access(int error)
{
    switch (error) {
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

/* Returns whether this is a resource error. Any errno that is not listed counts against the device,
 * such as -EIO, -ENXIO, -EUCLEAN or a missing file. */
static inline bool gb_error_is_resource(int error)
{
    switch (error) {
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
        return gb_error_is_no_space(error) || gb_error_is_no_access(error);
    }
}

/* Returns whether the result is an errno of the system, as opposed to one of Goblin's own codes,
 * such as GOBLIN_ECORRUPT for bytes that were read but are invalid. */
static inline bool gb_error_is_errno(int64_t result)
{
    return result < 0 && result > GOBLIN_ENOTSTORE;
}

/* Returns whether a bad block can cause this error. That excludes a missing file, which may be on a
 * volume that will return. */
static inline bool gb_error_is_device(int64_t error)
{
    return !gb_error_is_resource((int)error) && error != -ENOENT;
}

/* Returns the error to report for a failed read. Linux reports a medium error as -ENODATA, but
 * within the engine that code means that an offset is past the end of a segment. */
static inline int gb_error_of_read(int64_t result)
{
    return result == -ENODATA ? -EIO : (int)result;
}

#endif
