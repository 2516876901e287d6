/* Runs many read requests in one blocking call. */
#ifndef GB_ENGINE_GET_MANY_H
#define GB_ENGINE_GET_MANY_H

#include <goblin/reader.h>

/* Like goblin_get_many, for requests that are `stride` bytes apart. */
int gb_get_many_run(struct goblin_reader *reader, struct goblin_request *requests, size_t count,
                    int *results, size_t stride);

#endif
