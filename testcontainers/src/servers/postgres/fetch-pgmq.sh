# Copies pgmq.sql from the crate of pgmq's makers into the current directory. The argument is cargo.
# shellcheck shell=sh
version=0.33.7
copy() {
    for crate in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/pgmq-"$version"; do
        cp "$crate/src/install/embedded/sql/pgmq.sql" . 2>/dev/null && return
    done
    return 1
}
# `cargo info` unpacks this one crate. As a dependency, it would bring sqlx into our build.
# macOS has no `timeout`, so cargo's own limits must do there.
copy || { $(command -v timeout >/dev/null && echo timeout 60) "$1" info --registry crates-io "pgmq@$version" && copy; }
