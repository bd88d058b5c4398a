//! Finds the series in the JSON of a Prometheus range query, and in that of CloudWatch's command line.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::column::{Column, Point, share_step};
use super::{SeriesValues, titles};

/// The names of Prometheus's counters end so. A bare `_count` may be a gauge.
const COUNTER_ENDS: [&str; 3] = ["_total", "_seconds_count", "_bytes_count"];

/// It has the keys of one of the formats.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Export {
    #[serde(rename = "data")]
    prometheus: Option<Matrix>,
    #[serde(rename = "error")]
    prometheus_error: Option<String>,
    /// From `get-metric-data`.
    metric_data_results: Option<Vec<MetricData>>,
    /// From `get-metric-statistics`.
    datapoints: Option<Vec<Datapoint>>,
    /// The metric of the `datapoints`.
    label: Option<String>,
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<Range>,
}

#[derive(Deserialize)]
struct Range {
    #[serde(default)]
    metric: BTreeMap<String, String>,
    /// Seconds since 1970, and the value. A query for one instant has none.
    values: Option<Vec<(f64, Value)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct MetricData {
    id: String,
    label: String,
    timestamps: Vec<Timestamp>,
    values: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Datapoint {
    timestamp: Timestamp,
    #[serde(flatten)]
    statistics: BTreeMap<String, Value>,
}

pub(super) fn columns(text: &str) -> Result<Vec<Column>, String> {
    const FORMATS: &str = "want the answer to a range query of Prometheus, or the metrics of CloudWatch";
    let export: Export = serde_json::from_str(text).map_err(|error| format!("{error}; {FORMATS}"))?;
    if let Some(error) = export.prometheus_error {
        Err(format!("it has the error of a query: {error:?}"))
    } else if let Some(matrix) = export.prometheus {
        let mut columns = matrix.result.into_iter().map(of_range).collect::<Result<Vec<_>, _>>()?;
        share_step(&mut columns);
        Ok(columns)
    } else if let Some(results) = export.metric_data_results {
        results.into_iter().map(of_metric_data).collect()
    } else if let Some(datapoints) = export.datapoints {
        of_datapoints(datapoints, &export.label.unwrap_or_default())
    } else {
        Err(format!("its JSON has no series; {FORMATS}"))
    }
}

fn of_range(Range { mut metric, values }: Range) -> Result<Column, String> {
    let values = values.ok_or("it has the values of one instant; ask Prometheus with `query_range`")?;
    // A function like `rate` drops the metric's name.
    let own_name = metric.remove("__name__").unwrap_or_default();
    let is_counter = COUNTER_ENDS.iter().any(|end| own_name.ends_with(end));
    let labels = Vec::from_iter(metric.iter().map(|(key, value)| format!("{key}={value}")));
    let name =
        if labels.is_empty() { own_name.clone() } else { format!("{own_name}{{{}}}", labels.join(",")) };

    let mut points = Vec::new();
    for (seconds, value) in values {
        let since_1970 = jiff::SignedDuration::try_from_secs_f64(seconds);
        let time = since_1970
            .and_then(Timestamp::from_duration)
            .and_then(|time| time.round(jiff::Unit::Millisecond))
            .map_err(|error| error.to_string())?;
        points.push(point(time, &value)?);
    }
    Ok(Column {
        name,
        titles: vec![own_name],
        aliases: metric.into_values().collect(),
        values: if is_counter { Some(SeriesValues::Counter) } else { None },
        points,
        ..Column::default()
    })
}

fn of_metric_data(MetricData { id, label, timestamps, values }: MetricData) -> Result<Column, String> {
    if timestamps.len() != values.len() {
        return Err(format!("{label:?} has {} times, and {} values", timestamps.len(), values.len()));
    }
    let points = timestamps.into_iter().zip(&values).map(|(time, value)| point(time, value));
    let points = points.collect::<Result<_, _>>()?;
    Ok(Column { name: label.clone(), titles: vec![label], aliases: vec![id], points, ..Column::default() })
}

/// Each statistic, like `Sum`, is a series.
fn of_datapoints(datapoints: Vec<Datapoint>, metric: &str) -> Result<Vec<Column>, String> {
    let mut columns = BTreeMap::<String, Column>::new();
    for Datapoint { timestamp, mut statistics } in datapoints {
        let unit = statistics.remove("Unit");
        for (name, value) in statistics {
            let column = columns.entry(name.clone()).or_default();
            // A sum of rates is neither a rate nor a count, and an average of counts may be one of anything.
            match (name.as_str(), unit.as_ref().and_then(Value::as_str)) {
                ("Average" | "Minimum" | "Maximum", Some("Count/Second")) => {
                    column.values = Some(SeriesValues::PER_SECOND);
                }
                ("Sum", Some("Count")) if titles::is_metric_of_events(metric) => {
                    column.titles = vec![name.clone()]
                }
                _ => {}
            }
            column.name = name;
            column.points.push(point(timestamp, &value)?);
        }
    }
    Ok(columns.into_values().collect())
}

fn point(time: Timestamp, value: &Value) -> Result<Point, String> {
    Ok(Point {
        place: format!("at {time}"),
        time_ns: time.as_nanosecond().try_into().map_err(|_| format!("the time {time} is out of range"))?,
        time: time.to_string(),
        value: value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    })
}
