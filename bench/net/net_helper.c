/*
 * The helper programs fio and wrk are optional: without one, its rows are left out and the reports
 * give the reason. See net.h.
 */
#include "bench/net/net.h"

#include "base/explain.h"
#include "bench/util/interrupt.h"

#include <errno.h>
#include <stdlib.h>

bool gb_net_helper_find(struct gb_net_fixture *fixture, enum gb_net_program program,
                        const char *name, char path[PATH_MAX])
{
    if (fixture->has_failed[program] || gb_interrupt_seen()) {
        return false;
    }
    if (gb_net_server_find_program(fixture->net->options.programs[program], path) < 0) {
        gb_net_record_skipped(fixture->net, name, "not installed");
        return false;
    }
    return true;
}

int gb_net_helper_fio(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                      struct goblin_error *error)
{
    struct gb_net *net = fixture->net;
    char program[PATH_MAX];
    if (workload->fio.pattern == GB_NET_FIO_NONE || !gb_net_is_peer_selected(net, "fio") ||
        !gb_net_helper_find(fixture, GB_NET_PROGRAM_fio, "fio", program)) {
        return 0;
    }
    const uint64_t duration_ms = (uint64_t)(net->options.duration_s * 1000);
    const struct gb_net_fio fio = {
        .program = program,
        .dir = fixture->dir,
        .job = workload->fio,
        .warm_ms = duration_ms / GB_NET_WARM_UP_DIVISOR,
        .duration_ms = duration_ms,
        .pin = net->options.pin,
    };
    struct gb_net_counters *counters = malloc(sizeof(*counters));
    struct goblin_error why = {};
    double cpu_s = 0;
    int rc = counters ? 0 : -ENOMEM;
    if (rc == 0 && gb_net_fio_run(&fio, counters, &cpu_s, &why) < 0) {
        gb_net_record_skipped(net, "fio", why.text);
        fixture->has_failed[GB_NET_PROGRAM_fio] = true;
    } else if (rc == 0) {
        struct gb_net_row *row = gb_net_row(net, fixture->name, workload->name, "fio");
        rc = row ? 0 : -ENOMEM;
        if (row) {
            gb_net_row_add(row, counters, cpu_s, 0);
            row->note = "limit: the drive alone";
        }
    }
    free(counters);
    return rc < 0 ? gb_explain_fail(error, rc, "no memory for figures") : 0;
}
