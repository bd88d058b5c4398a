//! The code that is generated from `system/proto` is part of the sources, so that builds need no protobuf compiler. This
//! test holds it against the files; `QUEUEBENCH_GENERATE=1 cargo test --workspace --test protocols`
//! writes it anew.

use std::path::Path;

use protox::prost::Message as _;

/// Crate, protobuf package and files.
const PROTOCOLS: [(&str, &str, &[&str]); 2] = [
    ("pipeline", "diplom.v1", &["diplom/v1/messages.proto", "diplom/v1/ingest.proto"]),
    ("kv", "queuebench.kv.v1", &["kv.proto"]),
];

#[test]
fn generated_code_is_that_of_the_protobuf_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    for (owner, package, files) in PROTOCOLS {
        let fresh = tempfile::tempdir().unwrap();
        let descriptors = protox::compile(files, [root.join("proto")]).unwrap();
        std::fs::write(fresh.path().join(format!("{package}.bin")), descriptors.encode_to_vec()).unwrap();
        tonic_prost_build::configure()
            .bytes(".queuebench.kv")
            .out_dir(fresh.path())
            .compile_fds(descriptors)
            .unwrap();
        for ending in ["rs", "bin"] {
            let name = format!("{package}.{ending}");
            let kept = root.join("crates").join(owner).join("src/generated").join(&name);
            let wanted = std::fs::read(fresh.path().join(&name)).unwrap();
            if std::env::var_os("QUEUEBENCH_GENERATE").is_some() {
                std::fs::write(&kept, &wanted).unwrap();
            }
            assert!(std::fs::read(&kept).ok() == Some(wanted), "{} is not what proto/ says", kept.display());
        }
    }
}
