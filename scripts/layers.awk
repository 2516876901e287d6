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

# The layer of `module` that holds `path`. In "engine" that is "engine/core" for
# "engine/core/store.h", and "engine/." for "engine/open.c".
function layer_in(module, path,    steps, count) {
    count = split(substr(path, length(module) + 2), steps, "/")
    return module "/" (count > 1 ? steps[1] : ".")
}

function module_of(path) {
    return substr(path, 1, index(path, "/") - 1)
}

# The innermost layer that holds `path`.
function layer_of(path,    layer) {
    for (layer = module_of(path); layer in layered; layer = layer_in(layer, path)) {
    }
    return layer
}

# Whether the file `from` may not use the file `to`; both are named as in an #include.
function is_upward(from, to,    lower, upper) {
    lower = module_of(from)
    upper = module_of(to)
    while (lower == upper && (lower in layered)) {
        lower = layer_in(lower, from)
        upper = layer_in(upper, to)
        if (lower != upper) {
            return (lower in rank) && (upper in rank) && rank[upper] >= rank[lower]
        }
    }
    return 0
}
