/* The command line of the goblin program: selects the verb (see access/verbs.h) and runs it. */
#ifndef GB_CLI_COMMAND_H
#define GB_CLI_COMMAND_H

/* Parses the arguments, runs the verb and returns the exit code. Threads: one call at a time. */
int gb_command_run(int argc, char **argv);

#endif
