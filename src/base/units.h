/*
 * Parses and formats sizes, rates, durations and counts in human-readable form.
 *
 * A text must consist of a number and a known unit, with optional blanks between them and nothing
 * around them. Letters may be in either case. Decimal fractions are exact: 1.5K is 1536. The
 * parsers return 0, -ERANGE if the value does not fit, or -EINVAL for any other error, including a
 * fraction of the smallest unit (1.5B, 0.3ns). After an error, *out is unchanged.
 *
 * The formatters always NUL-terminate the text, and return the buffer so that the call can be an
 * argument of printf.
 */
#ifndef GB_BASE_UNITS_H
#define GB_BASE_UNITS_H

#include <stddef.h>
#include <stdint.h>

/* A buffer size that suffices for every format below. */
enum { GB_UNITS_TEXT = 32 };

/* Parses a size in bytes: "0", "512", "512B", "64K", "64 KB", "64Ki", "64KiB", "1.5M", "2T", "1P".
 * All multiples are binary. "1.2G" is rounded down to whole bytes. */
int gb_units_parse_size(const char *text, uint64_t *out_bytes);

/* Parses a rate in bits per second: "937mbit", "10gbit", "100kbit", "1.5gbit/s", "1tbit",
 * "9600bit", or a bare number. Multiples are decimal, as is usual for networks. */
int gb_units_parse_rate(const char *text, uint64_t *out_bits_per_second);

/* Parses a duration in nanoseconds: "250ns", "40us", "5ms", "30s", "10m", "10 minutes", "2h", "1d",
 * "1w", or a sum with the larger units first: "1h30m", "1h 30m". A bare number means seconds. */
int gb_units_parse_duration(const char *text, uint64_t *out_ns);

/* Parses a count with an optional decimal multiple: "250", "10k", "2M", "1.5G". */
int gb_units_parse_count(const char *text, uint64_t *out);

/* Returns an explanation for a rejected number that is negative or contains a comma, and NULL for
 * any other text. */
const char *gb_units_diagnose(const char *text);

/* Parses a finite real number, such as a scale or an exponent ("0.125"), within [min, max]. */
int gb_units_parse_real(const char *text, double min, double max, double *out);

/* Formats a size: "512 B", "26.3 KiB", "62.1 GiB". It has three significant figures, or more if the
 * integer part is longer. */
const char *gb_units_format_size(char *text, size_t text_bytes, uint64_t size_bytes);

/* Formats a size in the shortest form that parses to the same number of bytes: "4G", "1536K",
 * "1000". */
const char *gb_units_format_size_exact(char *text, size_t text_bytes, uint64_t size_bytes);

/* Formats a rate: "937 Mbit/s". */
const char *gb_units_format_rate(char *text, size_t text_bytes, uint64_t bits_per_second);

/* Formats a duration: "12.9 us", "5 ms", "2.5 s", "1m 05s", "2h 03m", "3d 04h". */
const char *gb_units_format_duration(char *text, size_t text_bytes, uint64_t duration_ns);

/* Formats a count with thousands separators: "6,141,630". */
const char *gb_units_format_count(char *text, size_t text_bytes, uint64_t count);

#endif
