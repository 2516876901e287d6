/*
 * The background threads of a store. The keeper flushes write blocks that have waited long enough
 * and keeps blocks of RAM free ahead of need; nothing it does takes long, because what `flush_ms`
 * promises rests on it. The sealer writes footers. The cleaner makes segment files, deletes what
 * has expired, empties segments, and writes what admission kept in RAM and was asked for. Another
 * thread writes checkpoints. The warmer brings heads back after open and ends. A store without
 * them, as the simulation has it, makes its rounds by gb_keeper_round or when it runs out of
 * segments.
 */
#ifndef GB_ENGINE_KEEPER_H
#define GB_ENGINE_KEEPER_H

#include "engine/core/store.h"

int gb_keeper_start(struct goblin *store);
void gb_keeper_stop(struct goblin *store);

/* Stops the threads, and frees the segments that the cleaner had yet to free. Blocks. */
void gb_keeper_finish(struct goblin *store);

/* After gb_keeper_stop: if writes have failed, tries to recover now, without the pauses. Blocks. */
void gb_keeper_recover(struct goblin *store);

/* What keeper and cleaner do each time they wake, but for checkpoints. Blocks. */
void gb_keeper_round(struct goblin *store);

#endif
