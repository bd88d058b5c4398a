//! Skips the subjects that cannot do what the profile asks, before their servers are built or started.

use queuebench_reports::record::Skipped;

use super::ActiveRun;

impl ActiveRun {
    pub(super) fn skip_unable(&mut self) {
        let spec = &mut self.spec;
        spec.subjects.retain(|request| {
            let Some(reason) = request.cannot_run(&spec.profile) else { return true };
            self.ui.say(&format!("skipping {}: {reason}", request.name));
            let skipped =
                Skipped { subject: request.name.clone(), reason: format!("{}: {reason}", Skipped::UNABLE) };
            self.missing.extend(spec.require.contains(&request.name).then(|| skipped.clone()));
            self.record.skipped.push(skipped);
            false
        });
    }
}
