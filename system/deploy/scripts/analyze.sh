#!/usr/bin/env bash
# Summarises load tests: analyze.sh DIR [--test NAME | --compare NAME… | --all]. One test is shown; several, or all,
# which is the default, are also written into DIR as comparison_report.md.
set -euo pipefail
cd "${1:?a folder of results}"
shift
what=${1---all}
(($# == 0)) || shift
files=()
case $what in
    --all) files=(*_analysis.md) ;;
    --test | --compare)
        (($# > 0)) || { echo "$what wants the name of a test" >&2; exit 2; }
        for name in "$@"; do files+=("${name}_analysis.md"); done
        ;;
    *) echo "unknown flag $what" >&2; exit 2 ;;
esac
for file in "${files[@]}"; do
    [[ -f $file ]] || { echo "there is no $file in $PWD" >&2; exit 1; }
done
if [[ $what == --test ]]; then
    cat "${files[@]}"
else
    cat "${files[@]}" | tee comparison_report.md
fi
