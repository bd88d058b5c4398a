//! A library to preload into a program whose wall clock a test sets.

use std::{path::Path, process::Command};

/// Shifts a program's wall clock by the seconds in a file. Other clocks are unchanged.
const AHEAD: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile long *ahead;

__attribute__((constructor)) static void map_file(void) {
    int file = open(getenv("CLOCK_AHEAD"), O_RDONLY);
    void *mapped = mmap(0, sizeof(long), PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    ahead = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME && ahead) now->tv_sec += *ahead;
    return failed;
}
"#;

/// Returns the value for `LD_PRELOAD`; `CLOCK_AHEAD` names a file that holds the seconds as an `i64`. `None` on the
/// portable side, since macOS has no such preloading.
pub(crate) fn compile(directory: &Path) -> Option<String> {
    if queuebench_os::IS_PORTABLE {
        return None;
    }
    let (source, library) = (directory.join("ahead.c"), directory.join("ahead.so"));
    std::fs::write(&source, AHEAD).unwrap();
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status();
    assert!(compiled.unwrap().success());
    Some(library.display().to_string())
}
