# shellcheck shell=bash
# Figures of subjects that run in turns, and how one stands to another; sourced by the scripts beside it.
#
# A ratio is taken within each round, where both met the same machine, and the median of the rounds is held against
# its target.

figures=$(mktemp)

# The value of NAME in a line "… NAME=VALUE …".
value() { # NAME LINE
    sed -n "s/.* $1=\([0-9.]*\).*/\1/p" <<<"$2"
}

# Remembers one figure.
note() { # ROUND WHAT SUBJECT VALUE
    [[ -n $4 ]] || { echo "no figure for $2 of $3" >&2; return 1; }
    printf '%s\t%s\t%s\t%s\n' "$@" >>"$figures"
}

# Says how OURS stands to THEIRS, and whether that is what is wanted.
ratio() { # WHAT OURS THEIRS [at-least|at-most|within LIMIT]
    awk -F'\t' -v what="$1" -v ours="$2" -v theirs="$3" '
        $2 == what && $3 == ours { a[$1] = $4 }
        $2 == what && $3 == theirs { b[$1] = $4 }
        END { for (round in a) if (b[round] > 0) print a[round] / b[round] }' "$figures" | sort -g |
        awk -v what="$1" -v ours="$2" -v theirs="$3" -v how="${4:-}" -v limit="${5:-}" '
            { of[NR] = $1 }
            END {
                if (!NR) { printf "%-16s %s to %s: not measured\n", what, ours, theirs; exit }
                median = (of[int((NR + 1) / 2)] + of[int(NR / 2) + 1]) / 2
                printf "%-16s %s to %s: %.2f (%.2f to %.2f)", what, ours, theirs, median, of[1], of[NR]
                if (!how) { print ""; exit }
                met = how == "at-least" ? median >= limit : how == "at-most" ? median <= limit : \
                    median >= 1 - limit && median <= 1 + limit
                wanted = how == "within" ? "1 +- " limit : (how == "at-least" ? "at least " : "at most ") limit
                printf ", wanted %s: %s\n", wanted, met ? "met" : "MISSED"
            }'
}
