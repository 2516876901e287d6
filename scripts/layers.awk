# The order of layers, for check-includes and layer-calls. Set `table` to the path of scripts/layers.
function read_layers(    line, count, fields, peers, i, j, n) {
    while ((getline line < table) > 0) {
        count = line ~ /^#/ ? 0 : split(line, fields, " ")
        for (i = 2; i <= count; i++) {
            layered[fields[1]] = 1
            n = split(fields[i], peers, "|")
            for (j = 1; j <= n; j++) {
                rank[fields[1] "/" peers[j]] = i
            }
        }
    }
}

# "engine/core" for "engine/core/store.h", "engine/." for "engine/open.c".
function layer_of(path,    steps, count) {
    count = split(path, steps, "/")
    return steps[1] "/" (count > 2 ? steps[2] : ".")
}

# Whether the file `from` may not use the file `to`; both are relative to src/.
function is_upward(from, to,    lower, upper) {
    lower = layer_of(from)
    upper = layer_of(to)
    if (lower == upper || substr(lower, 1, index(lower, "/")) != substr(upper, 1, index(upper, "/"))) {
        return 0
    }
    return (lower in rank) && (upper in rank) && rank[upper] >= rank[lower]
}
