//! The connections that see what a service does.

use std::collections::HashSet;
use std::time::Duration;

use queuebench_queue::service::{
    self, Destination, Detour, Gap, Group, GroupState, Neighbour, Neighbours, OtherPartition, Relation,
    Results, Role, Sight,
};
use queuebench_queue::{Queue as _, QueueConfig, QueueError};

use super::passing::Way;
use crate::description::service::{ServiceConfig, Then};
use crate::profile::Profile;

/// For a connection that has sent nothing.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Observers {
    /// With their state before the load.
    pub(crate) groups: Option<(Groups, GroupState)>,
    pub(crate) results: Option<Box<dyn Results>>,
    /// The readers of named stages, each with the index of its stage.
    pub(crate) stages: Vec<(usize, Box<dyn Results>)>,
    pub(crate) dead_letters: Option<Box<dyn Results>>,
}

impl Observers {
    /// Also returns what the user should hear.
    pub(super) async fn open(
        config: &ServiceConfig,
        broker: &QueueConfig,
        to: &Destination,
    ) -> Result<(Self, Vec<String>), QueueError> {
        let mut this = Self::default();
        let mut warnings = Vec::new();
        if let Some(mut groups) = Groups::find(config, broker, to).await? {
            warnings.extend(groups.look_around(config, broker).await);
            let first = groups.look().await?;
            for (index, from) in groups.stages_to_read(config) {
                this.stages.push((index, service::read(broker, &from).await?));
            }
            this.groups = Some((groups, first));
        }
        if let Some(from) = destination_of_dead_letters(config, to) {
            this.dead_letters = Some(service::read(broker, &from).await?);
        }
        if let Some(from) = config.destination_of_results(to) {
            this.results = Some(service::read(broker, &from).await?);
        }
        Ok((this, warnings))
    }

    pub(super) fn way(&self) -> Way {
        let sights = Vec::from_iter(self.groups.iter().flat_map(|(groups, _)| groups.sights_of_stages()));
        Way::new(self.results.is_some(), &sights, !self.stages.is_empty() || self.dead_letters.is_some())
    }
}

/// Says that the search for neighbours is incomplete, and how to do without it.
pub(crate) fn unsearched(reason: &dyn std::fmt::Display) -> String {
    format!(
        "queuebench may miss retries and dead letters that you have not named ({reason}); give --then and --dead-letters, each \
         with a name or `none`"
    )
}

/// Finds a name that the broker does not have, before a run has begun. It creates, takes and sends nothing.
///
/// # Errors
/// Says which name is wrong, or why the broker does not answer.
pub async fn check_names(
    config: &ServiceConfig,
    broker: &QueueConfig,
    profile: &Profile,
) -> Result<(), QueueError> {
    let to = config.destination(profile);
    if config.url.is_none() {
        service::attach(broker, &to).await?.close(CLOSE_LIMIT).await?;
    }
    let mut places = Vec::new();
    if let Some(groups) = Groups::find(config, broker, &to).await? {
        places.extend(groups.stages_to_read(config).into_iter().map(|(_, from)| from));
    }
    places.extend(destination_of_dead_letters(config, &to));
    places.extend(config.destination_of_results(&to));
    for from in &places {
        service::find(broker, from).await?;
    }
    Ok(())
}

fn destination_of_dead_letters(config: &ServiceConfig, to: &Destination) -> Option<Destination> {
    let name = config.dead_letters()?;
    Some(Destination {
        input_name: Some(to.name.clone()).filter(|name| !name.is_empty()),
        published: to.published.clone(),
        ..destination(config, name, Role::DeadLetters)
    })
}

fn destination(config: &ServiceConfig, name: &str, role: Role) -> Destination {
    Destination { name: name.to_owned(), field: config.field.clone(), role, ..Destination::default() }
}

/// The service's group, and those of its further stages.
pub(crate) struct Groups {
    main: Box<dyn Group>,
    stages: Vec<StageGroup>,
    /// As they were before the load.
    neighbours: Vec<Neighbour>,
}

struct StageGroup {
    name: String,
    relation: Relation,
    group: Box<dyn Group>,
    /// False if an earlier group has the same lag.
    adds_lag: bool,
}

impl Groups {
    async fn find(
        config: &ServiceConfig,
        broker: &QueueConfig,
        to: &Destination,
    ) -> Result<Option<Self>, QueueError> {
        let Some(name) = &config.group else { return Ok(None) };
        let main = service::watch(broker, to, name).await?;
        let mut ids = HashSet::from([main.id()]);
        let mut stages = Vec::new();
        for (index, stage) in config.stages().enumerate() {
            let at = Destination {
                published: to.published.clone(),
                ..destination(config, &stage.name, Role::Stage)
            };
            let group = service::watch(broker, &at, config.group_of(stage)).await?;
            let adds_lag = ids.insert(group.id());
            stages.push(StageGroup { name: at.name, relation: Relation::Named(index), group, adds_lag });
        }
        Ok(Some(Self { main, stages, neighbours: Vec::new() }))
    }

    /// Notes the neighbours. A result may come late from one that takes retries, so its group is watched too. Returns a
    /// warning if we may not see them all.
    async fn look_around(&mut self, config: &ServiceConfig, broker: &QueueConfig) -> Option<String> {
        // After a failure, all that the search at the end finds count as grown.
        let Neighbours { found, blind_spot } = self.unnamed_neighbours(config).await.unwrap_or_default();
        self.neighbours = found;
        if config.results.is_some() {
            self.watch_retries(config, broker).await;
        }
        blind_spot.map(|reason| unsearched(&reason))
    }

    async fn watch_retries(&mut self, config: &ServiceConfig, broker: &QueueConfig) {
        for Neighbour { name, group, .. } in &self.neighbours {
            if let Some(group) = group
                && let Ok(group) =
                    service::watch(broker, &destination(config, name, Role::Stage), group).await
            {
                self.stages.push(StageGroup {
                    name: name.clone(),
                    relation: Relation::Retries,
                    group,
                    adds_lag: false,
                });
            }
        }
    }

    /// The queues beside the watched one that the user has neither named nor ruled out.
    async fn unnamed_neighbours(&mut self, config: &ServiceConfig) -> Result<Neighbours, QueueError> {
        if is_ruled_out(config, Detour::Retries) && is_ruled_out(config, Detour::DeadLetters) {
            return Ok(Neighbours::default());
        }
        let mut all = self.main.neighbours().await?;
        all.found.retain(|one| !has_user_named(config, &one.name) && !is_ruled_out(config, one.detour));
        if config.names_its_detours() {
            all.blind_spot = None;
        }
        Ok(all)
    }

    /// The neighbours that got a message since the start, or may have.
    pub(crate) async fn grown_neighbours(
        &mut self,
        config: &ServiceConfig,
    ) -> Result<Vec<Neighbour>, QueueError> {
        let now = self.unnamed_neighbours(config).await?.found;
        Ok(grown(&self.neighbours, now))
    }

    /// Those that it knew at the start.
    pub(crate) fn into_neighbours(self) -> Vec<Neighbour> {
        self.neighbours
    }

    pub(crate) fn sight(&self) -> Sight {
        self.main.sight()
    }

    pub(crate) fn sights_of_stages(&self) -> impl Iterator<Item = Sight> {
        let named = self.stages.iter().filter(|stage| stage.relation != Relation::Retries);
        named.map(|stage| stage.group.sight())
    }

    /// The named stages whose messages can be read, each with its index.
    fn stages_to_read(&self, config: &ServiceConfig) -> Vec<(usize, Destination)> {
        let mut stages = Vec::new();
        for (index, (stage, sight)) in config.stages().zip(self.sights_of_stages()).enumerate() {
            // A queue that shows only its depth has nothing to read either.
            if sight != Sight::Deliveries {
                stages.push((index, destination(config, &stage.name, Role::Stage)));
            }
        }
        stages
    }

    /// Why the broker itself keeps our last messages from the service's group just now.
    pub(crate) async fn hold_up(&mut self) -> Option<Gap> {
        self.main.hold_up().await
    }

    /// Asks each stage after the one before it, so that its end covers what that one has passed.
    pub(crate) async fn look(&mut self) -> Result<GroupState, QueueError> {
        let mut state = self.main.look().await?;
        for StageGroup { name, relation, group, adds_lag } in &mut self.stages {
            let is_named = *relation != Relation::Retries;
            let own = match group.look().await {
                Ok(own) => own,
                Err(error) if is_named => return Err(error),
                Err(_) => continue,
            };
            if *adds_lag {
                state.lag_of_stages += own.lag.unwrap_or(0);
            } else if is_named {
                // What it hands on to itself is no message of others.
                state.added = None;
            }
            if let Some(gap) = own.gap
                && is_named
            {
                state.gap.get_or_insert(Gap { cause: format!("in `{name}`, {}", gap.cause), ..gap });
            }
            let partitions = own.other_partitions.into_iter();
            state
                .other_partitions
                .extend(partitions.map(|one| OtherPartition { relation: *relation, ..one }));
        }
        Ok(state)
    }
}

/// The neighbours whose marks have changed, and those that no longer show theirs.
fn grown(before: &[Neighbour], mut now: Vec<Neighbour>) -> Vec<Neighbour> {
    let is_gone = |old: &&Neighbour| now.iter().all(|one| one.name != old.name);
    let gone = Vec::from_iter(before.iter().filter(is_gone).cloned());
    let first_mark = |name: &str| before.iter().find(|one| one.name == name).map_or(0, |one| one.mark);
    now.retain(|one| one.mark != first_mark(&one.name));
    now.extend(gone);
    now
}

/// Whether a queue is one of the stages, or that of the dead letters or of the results.
fn has_user_named(config: &ServiceConfig, name: &str) -> bool {
    let stages = config.stages().map(|stage| stage.name.as_str());
    let mut patterns = stages.chain(config.dead_letters()).chain(config.results.as_deref());
    patterns.any(|pattern| service::matches(pattern, name))
}

/// Whether the user has said that the service has no such detour.
fn is_ruled_out(config: &ServiceConfig, detour: Detour) -> bool {
    match detour {
        Detour::Retries => config.then == [Then::Nothing],
        Detour::DeadLetters => config.dead_letters.is_some() && config.dead_letters().is_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_neighbour_that_we_see_no_longer_may_have_grown() {
        let one = |name: &str, mark| Neighbour {
            name: name.to_owned(),
            detour: Detour::Retries,
            mark,
            group: None,
        };
        let before = [one("still", 3), one("longer", 3), one("gone", 3)];
        let now = vec![one("still", 3), one("longer", 4), one("new", 1), one("empty", 0)];
        assert_eq!(grown(&before, now), [one("longer", 4), one("new", 1), one("gone", 3)]);
    }
}
