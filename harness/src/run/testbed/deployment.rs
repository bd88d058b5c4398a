//! Describes for the record what a user chose about a subject's servers, and what the servers made of it.

use queuebench_harness::subject::{Deployment, SubjectRequest};

use super::servers::Servers;
use crate::run::experiment::secrets;
use crate::ui::Ui;

/// Asks a subject's servers which values the user's settings have there, and returns the deployment for the record,
/// without secrets. A composite (a subject that writes to several child queues) also gets the settings of its children,
/// prefixed with their names. Fails if a setting is not in effect.
pub(crate) async fn read_back(
    servers: &Servers,
    request: &SubjectRequest,
    ui: &Ui,
) -> Result<queuebench_model::Deployment, String> {
    let setup = Deployment::from_request(request).setup;
    let mut deployment = queuebench_model::Deployment {
        version: setup.version,
        server_settings: setup.settings,
        server_file: setup.file.map(|path| path.display().to_string()),
        cores: setup.cores,
        memory_bytes: setup.memory_bytes,
        ..queuebench_model::Deployment::default()
    };
    if let Some(settings) = request.server_settings().map_err(|error| error.to_string())?
        && let Some(first) = servers.endpoints(request).running.first()
    {
        let applied = settings.read_back(first).await?;
        deployment.applied = applied.values;
        deployment.left_out = settings.left_out();
        // Only this omission is news to the user: the others were listed when the run began.
        if let Some(dropped) = applied.dropped {
            ui.say(&format!("{} leaves out {dropped}", request.name));
            deployment.left_out.push(dropped);
        }
    }
    for value in deployment.server_settings.values_mut().chain(deployment.applied.values_mut()) {
        *value = secrets::masked(value);
    }
    for child in request.children() {
        let of_child = Box::pin(read_back(servers, &child, ui)).await?;
        for (key, value) in of_child.server_settings {
            deployment.server_settings.insert(format!("{}.{key}", child.name), value);
        }
        for (key, value) in of_child.applied {
            deployment.applied.insert(format!("{}.{key}", child.name), value);
        }
        for line in of_child.left_out {
            deployment.left_out.push(format!("{}: {line}", child.name));
        }
    }
    Ok(deployment)
}
