/* Writes the headers of Markdown tables. Callers print the rows with fprintf. */
#ifndef GB_BENCH_MARKDOWN_H
#define GB_BENCH_MARKDOWN_H

#include <stddef.h>
#include <stdio.h>

/* Prints text that ends with a header row such as "| a | b |", without a newline, and then the rule
 * below it. The bars in `format` determine the number of columns. */
[[gnu::format(printf, 2, 3)]] void gb_markdown_header(FILE *out, const char *format, ...);

/* Ends a header row that the caller has printed, and prints the rule below it. */
void gb_markdown_end_header(FILE *out, size_t columns);

#endif
