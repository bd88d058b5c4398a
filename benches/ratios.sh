# shellcheck shell=bash
# Records figures of subjects that run alternately, and prints their ratios. Sourced by the scripts in this folder.
#
# Ratios are computed per round, so that both subjects ran under the same conditions. The median over the rounds is
# compared with the target.

figures=$(mktemp)

# The value of NAME in a line "… NAME=VALUE …".
value() { # NAME LINE
    sed -n "s/.* $1=\([0-9.]*\).*/\1/p" <<<"$2"
}

# Records one figure.
note() { # ROUND WHAT SUBJECT VALUE
    [[ -n $4 ]] || { echo "no figure for $2 of $3" >&2; return 1; }
    printf '%s\t%s\t%s\t%s\n' "$@" >>"$figures"
}

# Prints the ratio of OURS to THEIRS, and whether it meets the target.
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
