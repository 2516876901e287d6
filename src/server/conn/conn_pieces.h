/* The lists in which a connection keeps its unsent output: see conn_internal.h. */
#ifndef GB_SERVER_CONN_PIECES_H
#define GB_SERVER_CONN_PIECES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum gb_piece_kind {
    GB_PIECE_OWNED, /* block or copy: `bytes`, charged with `charge` */
    GB_PIECE_HELD,  /* the reader's: `hold` */
};

/* A stretch of output. */
struct gb_piece_out {
    struct gb_piece_out *next;
    const unsigned char *data; /* of what is unsent */
    size_t len;
    uint64_t hold;
    uint64_t offset; /* of `data` in the value; of held ones */
    size_t room;     /* behind the data; of blocks */
    uint64_t charge; /* taken of the budget */
    uint8_t kind;
    bool pending; /* the reader does not know yet that it is held */
    unsigned char bytes[];
};

struct gb_pieces {
    struct gb_piece_out *first;
    struct gb_piece_out *last;
};

#endif
