/* Encodes and decodes Base64 with the standard alphabet and padding (RFC 4648, section 4). */
#ifndef GB_PROTO_BASE64_H
#define GB_PROTO_BASE64_H

#include <stddef.h>
#include <sys/types.h>

/* The length of the encoding of `len_bytes` bytes. */
#define GB_BASE64_SIZE(len_bytes) (((len_bytes) + 2) / 3 * 4)

/* Encodes `len` bytes, without a terminating NUL. Returns GB_BASE64_SIZE(len). */
size_t gb_base64_encode(char *to, const void *from, size_t len);

/* Decodes strictly: white space, missing padding and leftover bits that are not zero are errors.
 * `to` must have space for len / 4 * 3 bytes, and may equal `from`. Returns the number of bytes
 * decoded, or -EINVAL if the text is empty or not valid Base64. */
ssize_t gb_base64_decode(void *to, const char *from, size_t len);

/* Decodes as memcached decodes keys: it skips characters outside the alphabet, ignores the groups
 * after the first padded one, and ignores leftover bits. Returns the number of bytes decoded, or
 * -EINVAL. */
ssize_t gb_base64_decode_lenient(void *to, const char *from, size_t len);

#endif
