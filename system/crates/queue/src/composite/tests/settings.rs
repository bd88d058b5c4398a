//! The settings, and what a composite reports about its children.

use super::*;
use crate::QueueConfig;

#[tokio::test]
async fn settings_are_checked_before_a_child_is_opened_and_a_failure_closes_those_before() {
    let opened = Mutex::new(Vec::new());
    let open = async |works: bool| {
        if !works {
            return Err(QueueError::Failed { backend: "child", reason: "broken".to_owned() });
        }
        let child = Child::new(1);
        opened.lock().push(child.clone());
        Ok(child)
    };
    let one = CompositeConfig::new(vec![true]);
    let refused = Composite::open(one, open).await.unwrap_err();
    assert!(matches!(refused, QueueError::Setting { setting: "children", .. }), "{refused}");
    let no_window = CompositeConfig { window: 0, ..CompositeConfig::new(vec![true, true]) };
    assert!(Composite::open(no_window, open).await.is_err());
    assert!(opened.lock().is_empty());
    assert!(Composite::open(CompositeConfig::new(vec![true, true, false, true]), open).await.is_err());
    let opened = opened.lock();
    assert_eq!(opened.len(), 2);
    assert!(opened.iter().all(|child| child.queue.sender().is_err()), "both were closed");
}

#[tokio::test]
async fn a_nested_composite_is_refused_with_a_clear_error() {
    let memory = || QueueConfig::Memory(MemoryConfig::default());
    let inner = QueueConfig::Composite(CompositeConfig::new(vec![memory(), memory()]));
    let outer = QueueConfig::Composite(CompositeConfig::new(vec![memory(), inner]));
    let refused = outer.open().await.unwrap_err().to_string();
    assert!(refused.contains("children") && refused.contains("cannot be the child"), "{refused}");
}

#[test]
fn settings_are_read_from_text_and_unknown_keys_refused() {
    let read = |text: &str| serde_json::from_str::<QueueConfig>(text);
    let text = r#"{"composite": {"strategy": "best-effort", "children": [{"memory": {"capacity": 7, "full": "wait"}}, {"memory": {}}]}}"#;
    let QueueConfig::Composite(config) = read(text).unwrap() else { panic!("not a composite") };
    assert_eq!((config.strategy, config.window, config.children.len()), (Strategy::BestEffort, 65_536, 2));
    assert!(read(r#"{"memory": {"size": 7}}"#).unwrap_err().to_string().contains("size"));
    assert!(read(r#"{"composite": {"children": [], "strategie": "quorum"}}"#).is_err());
    assert_eq!(" quorum ".parse(), Ok(Strategy::Quorum));
    assert!("most".parse::<Strategy>().unwrap_err().contains("fail-fast"));
}

#[tokio::test]
async fn storage_is_the_sum_over_the_children_that_report_it() {
    let (_, some, _) = setup(Strategy::FailFast, [20, 1, 300]).await;
    assert_eq!(some.storage().await.unwrap(), Some(Storage { bytes: 320, dead_rows: 2 }));
    let (_, none, _) = setup(Strategy::FailFast, [1, 1]).await;
    assert_eq!(none.storage().await.unwrap(), None);
}
