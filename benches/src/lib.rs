//! Shared code of the benches beside this file. Each bench is named after the module that it measures.

/// Prints the path of criterion's page, which links all benches that have run.
#[expect(clippy::print_stdout, reason = "the last line of a bench")]
pub fn print_page() {
    // A bench is `target/release/deps/NAME`.
    let in_target = || Some(std::env::current_exe().ok()?.ancestors().nth(3)?.join("criterion"));
    let home = std::env::var_os("CRITERION_HOME").map(std::path::PathBuf::from).or_else(in_target);
    if let Some(page) = home.map(|home| home.join("report/index.html")).filter(|page| page.is_file()) {
        println!("report: {}", page.display());
    }
}
