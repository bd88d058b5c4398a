//! No manifest, chart or compose file pulls a stranger's image. `system/deploy/check.sh` checks the chart once it is rendered.

use crate::manual::{root, texts};

/// Those who make the program in the image.
const MAKERS: [&str; 5] = ["apache/", "ghcr.io/google/", "grafana/", "jaegertracing/", "prom/"];

fn is_safe(image: &str) -> bool {
    // Docker keeps the names without a slash for its official images.
    let is_of_maker = !image.contains('/') || MAKERS.iter().any(|maker| image.starts_with(maker));
    image.starts_with("localhost/") || is_of_maker && image.contains(':') && !image.ends_with(":latest")
}

#[test]
fn an_image_is_local_or_is_a_release_of_its_makers() {
    let (mut named, mut unsafe_images) = (0, Vec::new());
    for (file, text) in texts(&root()) {
        if file.extension().is_none_or(|ending| ending != "yaml" && ending != "yml" && ending != "md") {
            continue;
        }
        let values =
            text.lines().filter_map(|line| line.trim_start_matches([' ', '-']).strip_prefix("image: "));
        for image in values.map(|value| value.trim_matches(['"', '\''])).filter(|value| !value.contains("{{"))
        {
            named += 1;
            if !is_safe(image) {
                unsafe_images.push(format!("{}: {image}", file.display()));
            }
        }
    }
    assert!(named > 15 && unsafe_images.is_empty(), "of {named}: {unsafe_images:#?}");
}
